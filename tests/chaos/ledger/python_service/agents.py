"""One agent with one tool in each library, instrumented as that library's manual says."""

import json
from collections.abc import Awaitable, Callable
from typing import Any

from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from openai import OpenAI
from openinference.instrumentation.langchain import LangChainInstrumentor
from openinference.instrumentation.openai import OpenAIInstrumentor
from opentelemetry.instrumentation import openai_v2
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel


def look_up(topic: str) -> str:
    """Looks a topic up."""
    return f"the facts about {topic}"


def pydantic_ai() -> Callable[[str], Awaitable[object]]:
    Agent.instrument_all()
    agent = Agent(OpenAIChatModel("small"), name="support_agent", tools=[look_up])
    return lambda prompt: agent.run(prompt)


def langgraph() -> Callable[[str], Awaitable[object]]:
    # Both record each model call.
    LangChainInstrumentor().instrument()
    OpenAIInstrumentor().instrument()
    model = ChatOpenAI(model="small").bind_tools([look_up])

    async def think(state: MessagesState) -> dict[str, Any]:
        return {"messages": [await model.ainvoke(state["messages"])]}

    graph = StateGraph(MessagesState)
    graph.add_node("think", think)
    graph.add_node("tools", ToolNode([look_up]))
    graph.add_edge(START, "think")
    graph.add_conditional_edges("think", tools_condition)
    graph.add_edge("tools", "think")
    agent = graph.compile(name="support_agent")
    return lambda prompt: agent.ainvoke({"messages": [("user", prompt)]})


def openai() -> Callable[[str], None]:
    """The blocking client. Its instrumentation records neither an agent nor the tool."""
    openai_v2.OpenAIInstrumentor().instrument()
    completions = OpenAI().chat.completions
    parameters = {"type": "object", "properties": {"topic": {"type": "string"}}}
    tools: Any = [{"type": "function", "function": {"name": "look_up", "parameters": parameters}}]

    def ask(prompt: str) -> None:
        messages: list[Any] = [{"role": "user", "content": prompt}]
        answer: Any = completions.create(model="small", messages=messages, tools=tools)
        messages.append(answer.choices[0].message)

        [call] = messages[-1].tool_calls
        facts = look_up(**json.loads(call.function.arguments))
        messages.append({"role": "tool", "tool_call_id": call.id, "content": facts})
        completions.create(model="small", messages=messages, tools=tools)

    return ask
