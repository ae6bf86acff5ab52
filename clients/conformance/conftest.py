import pytest

pytest.register_assert_rewrite("harness")

from harness import CLIENTS, Lab


@pytest.fixture
def lab():
    with Lab() as lab:
        yield lab
        # pytest shows this if the test has failed.
        print(lab.logs())


@pytest.fixture(params=CLIENTS)
def client(request):
    return CLIENTS[request.param]
