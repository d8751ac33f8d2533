"""Users' texts in messages."""

from gvm_api.wording import quoted


def test_a_long_text_is_marked_as_cut_off_and_keeps_its_closing_quote():
    assert quoted("short", 10) == "'short'"
    assert quoted("a longer answer", 10) == "'a longe…'"
    assert quoted("it's a long one", 10) == '"it\'s a …"'
