"""The pins of a checkpoint. Before release 0.13.0, they follow from what it recorded instead."""

from typing import Any

from gvm_api.migrations.retired import found_at

_SINCE_0_14 = ("lossUnit", "answerWords", "markers", "omitsMarkers")


def current_pins(origin: dict[str, Any]) -> dict[str, Any]:
    """The fields of the pins, given gvm_checkpoint.json, which is empty before release 0.6.0."""
    date = found_at(origin, "conventions.templateDate")
    pins = origin.get("pins") or {"templateDate": date, "leftOut": ()}  # only rows from holdOut were kept out
    # Up to 0.13.0, every word was an answer. The first checkpoints of format 13 say if any is not.
    answer_words = () if pins.get("omitsMarkers") or pins.get("markers") else None
    # Rewards have got their columns since 0.14.0, which also let them replace a default.
    passes_columns = not pins.keys().isdisjoint(_SINCE_0_14)
    since_0_15 = {"keepsDefaults": False, "hasCallAnswers": False, "settingColumns": {}}
    return {"answerWords": answer_words, "passesColumns": passes_columns, **since_0_15, **pins}
