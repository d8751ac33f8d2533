"""Credentials are removed from reports and trackers."""

from gvm_api.keys import without_keys
from gvm_host.redaction import without_secrets


def test_credentials_are_hidden_wherever_a_job_can_have_them():
    settings = {
        "parts": [{"url": "https://me:s3cret@judge:8000/score?key=s3cret", "arguments": {"api_key": "s3cret"}}],
        "headers": {"Authorization": "Bearer s3cret"},
        "env": [{"name": "KEY", "value": "s3cret"}],
        "systemPrompt": "Is it so? Write to a@b.org, see https://b.org/a?b and answer.",
        "maxResponseTokens": 64,
    }
    shown = without_secrets(settings)
    assert "s3cret" not in str(shown)
    assert shown["parts"][0]["url"] == "https://(hidden)@judge:8000/score?(hidden)"
    assert (shown["systemPrompt"], shown["maxResponseTokens"]) == (settings["systemPrompt"], 64)


def test_a_message_loses_the_passwords_of_its_urls():
    assert without_keys("no answer from http://me:p@ss@host/api") == "no answer from http://(hidden)@host/api"
