"""The graph that the manual's LangGraph job imports."""

from typing import TypedDict

from langgraph.graph import START, StateGraph


class Chat(TypedDict):
    messages: list[str]


def reply(state: Chat) -> Chat:
    return {"messages": [*state["messages"], "answer"]}


builder = StateGraph(Chat).add_node(reply).add_edge(START, "reply")
