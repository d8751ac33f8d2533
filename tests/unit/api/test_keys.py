"""Which values of a job count as keys, and which ordinary ones do not."""

from pathlib import Path

import pytest
import yaml

from gvm_api.keys import HIDDEN, is_key_name, keys_in, without_keys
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
        "AZURE_STORAGE_CONNECTION_STRING",
    ],
)
def test_the_value_of_a_name_like_a_key_is_hidden_as_an_argument_and_as_a_variable(name: str) -> None:
    settings = {"arguments": {name: "abc"}, "env": [{"name": name, "value": "abc"}]}
    assert without_keys(settings) == {"arguments": {name: HIDDEN}, "env": [{"name": name, "value": HIDDEN}]}


@pytest.mark.parametrize(
    "name",
    [
        "answer_key",
        "answerKey",
        "eos_token",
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
    "settings",
    [
        {"arguments": {"credentials": {"judge": [KEY]}}},
        {"arguments": {"judge": f"sk-{KEY}"}},
        {"arguments": {"database": f"postgres://me:{KEY}@host/db"}},
        {"url": f"https://judge/score?rubric=a&api_key={KEY}"},
        {"url": f"https://store/file?sig={KEY}"},
        {"systemPrompt": f"Send the header Bearer {KEY} to the tool."},
        {"headers": {"Authorization": f"{KEY} ${{SUFFIX}}"}},
        {"reward": {"headers": {"X-Judge": "${JUDGE}"}}, "learner": {"env": [{"name": "JUDGE", "value": KEY}]}},
        {"engineArgs": {"loader": f'{{"password": "{KEY}"}}'}},
        {"args": ["--token", KEY]},
        {"args": [f"--api-key={KEY}"]},
        {"command": ["sh", "-c", f"HF_TOKEN={KEY} serve --password {KEY}"]},
        {"annotations": {"example.org/api-key": KEY}},
    ],
)
def test_a_key_is_found_in_any_field(settings: dict[str, object]) -> None:
    shown = without_keys(settings)
    assert KEY not in str(shown)
    assert KEY in keys_in(settings)[0]
    assert without_keys(shown) == shown


@pytest.mark.parametrize(
    "settings",
    [
        {"systemPrompt": "Answer key: none. The secret is patience, said the Bearer of bad news to a@b.org."},
        {"chatTemplate": "{% set eos_token='something' %}{{ messages | sort(key=position) }}"},
        {"url": "https://judge/score?rubric=strict"},
        {"path": "org/sk-learn-questions-with-answers"},
        {"headers": {"Authorization": "Bearer ${JUDGE_KEY}"}},
        {"env": [{"name": "HF_TOKEN", "valueFrom": {"secretKeyRef": {"name": "hub", "key": "token"}}}]},
        {"tolerations": [{"key": "nvidia.com/gpu"}], "volumes": [{"secret": {"secretName": "a"}}]},
    ],
)
def test_ordinary_settings_stay(settings: dict[str, object]) -> None:
    assert without_keys(settings) == settings


def test_no_example_has_a_key() -> None:
    files = (Path(__file__).parents[3] / "examples").rglob("*.yaml")
    texts = [text for text in map(Path.read_text, files) if "\nkind: GVMTrainingJob" in text and "{{" not in text]
    assert len(texts) > 20
    assert [key for text in texts for key in keys_in(list(yaml.safe_load_all(text)))] == []


def test_no_setting_of_the_spec_itself_is_taken_for_a_key() -> None:
    sections = JobSpec.model_json_schema()["$defs"].values()
    fields = [(name, str(field)) for section in sections for name, field in section.get("properties", {}).items()]
    assert [name for name, field in fields if is_key_name(name) and "'string'" in field] == []
