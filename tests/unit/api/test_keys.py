"""Which names and texts may be keys, and which ordinary ones may not."""

import pytest

from gvm_api.keys import is_key_name, known_keys, without_keys
from gvm_api.spec import JobSpec

KEY = "MadeUp0123456789madeUp"


@pytest.mark.parametrize(
    "name",
    [
        "openai_key",
        "judge_auth",
        "apiKey",
        "APIKEY",
        "api-key",
        "X-Api-Key",
        "HF_TOKEN",
        "PGPASSWORD",
        "db_pass",
        "client_secret",
        "Authorization",
        "AWS_ACCESS_KEY_ID",
        "JUDGE_KEY_2",
        "API_KEY_OPENAI",
        "api_keys",
        "HF_TOKEN_WRITE",
        "DB_PASSWORD_PROD",
        "JUDGE_PAT",
        "AZURE_STORAGE_CONNECTION_STRING",
    ],
)
def test_names_that_may_hold_a_key(name: str) -> None:
    assert is_key_name(name)


@pytest.mark.parametrize(
    "name",
    [
        "answer_key",
        "answerKey",
        "eos_token",
        "eos_token_id",
        "stop_tokens",
        "maxResponseTokens",
        "TOKENIZERS_PARALLELISM",
        "API_KEY_FILE",
        "secretName",
        "topologyKey",
        "PWD",
        "author",
        "bypass",
    ],
)
def test_other_names_are_no_keys(name: str) -> None:
    assert not is_key_name(name)


@pytest.mark.parametrize(
    ("text", "is_known"),
    [
        (f"sk-{KEY}", True),
        (f"no answer from postgres://me:{KEY}@host/db", True),
        (f"https://judge/score?rubric=a&api_key={KEY}", False),
        (f"https://store/file?sig={KEY}", False),
        (f"Send the header Bearer {KEY} to the tool.", False),
        (f'{{"password": "{KEY}"}}', False),
        (f"host=db password=a!{KEY}", False),
        (f"HF_TOKEN={KEY} serve --password {KEY}", False),
    ],
)
def test_a_possible_key_is_hidden_in_a_text_but_only_its_form_makes_it_known(text: str, is_known: bool) -> None:
    shown = without_keys(text)
    assert KEY not in shown
    assert without_keys(shown) == shown
    assert any(KEY in key for key in known_keys(text)) == is_known


@pytest.mark.parametrize(
    "text",
    [
        "Answer key: none. The secret is patience, said the Bearer of bad news to a@b.org.",
        "{% set eos_token='something' %}{{ messages | sort(key=position) }}",
        "See https://judge/score?rubric=strict",
        "org/sk-learn-questions-with-answers",
    ],
)
def test_ordinary_texts_stay(text: str) -> None:
    assert without_keys(text) == text


def test_no_setting_of_the_spec_itself_is_taken_for_a_key() -> None:
    sections = JobSpec.model_json_schema()["$defs"].values()
    fields = [(name, str(field)) for section in sections for name, field in section.get("properties", {}).items()]
    assert [name for name, field in fields if is_key_name(name) and "'string'" in field] == []
