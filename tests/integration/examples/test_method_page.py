"""examples/arithmetic/method.py, which shows the method without servers."""

from example_scripts import EXAMPLES, run_example

PAGE = "arithmetic/method.py"


def test_the_model_learns() -> None:
    with run_example(PAGE) as page:
        before, after = page["main"]()
    assert after > before + 0.1


def test_it_is_one_page() -> None:
    assert len((EXAMPLES / PAGE).read_text().splitlines()) < 200
