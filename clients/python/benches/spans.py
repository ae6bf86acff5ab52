"""Measures what linking adds to the cost of an SDK span.

The span has three attributes and no exporter, which would only lower the ratio. Rounds with and
without linking alternate, and count CPU time, so other load affects both alike.
"""

import statistics
import time

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace import Tracer

import hustings
from hustings._lease import Lease
from hustings._tracing import traced

ROUNDS = 100
SPANS = 100
ATTRIBUTES = {"gen_ai.operation.name": "chat", "gen_ai.request.model": "small", "app.item": "a"}
TRACEPARENT = f"00-{'a' * 32}-{'b' * 16}-01"
GRANT = {"cluster": "shop", "group": "main", "node": "a", "fence": 7, "traceparent": TRACEPARENT}


def main() -> None:
    provider = TracerProvider()
    hustings.link_spans(provider)
    linked = provider.get_tracer("linked")
    plain = TracerProvider().get_tracer("plain")

    compare("outside the work", plain, linked)
    with traced(Lease(GRANT)):
        compare("root span", plain, linked)
        with linked.start_as_current_span("parent"):
            compare("child span", plain, linked)


def compare(case: str, plain: Tracer, linked: Tracer) -> None:
    rounds = [(cost_us(plain), cost_us(linked)) for _ in range(ROUNDS)]
    baseline = statistics.median(before for before, _ in rounds)
    ratio = statistics.median(after / before for before, after in rounds)
    print(f"{case}: {baseline:.1f} us without linking, ratio {ratio:.2f}")


def cost_us(tracer: Tracer) -> float:
    start = time.thread_time()
    for _ in range(SPANS):
        with tracer.start_as_current_span("chat", attributes=ATTRIBUTES):
            pass
    return (time.thread_time() - start) / SPANS * 1e6


if __name__ == "__main__":
    main()
