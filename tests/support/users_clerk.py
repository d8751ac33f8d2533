"""An agent, tools and a reward for TRL, with which episodes end in various ways."""

import json
import os
import re
import sqlite3
from pathlib import Path

import openai

TOOLS = [{"type": "function", "function": {"name": "ledger", "parameters": {"type": "object", "properties": {}}}}]


def parity_points(text):
    return {"even": 0}["odd" if int(text) % 2 else "even"]


def clerk(data, *, base_url, api_key):
    """Evaluates the row's `code` on the last reply. It notes each of its starts in the file `starts`."""
    if "starts" in data:
        with Path(data["starts"]).open("a") as starts:
            starts.write("+")
    chat, messages = openai.OpenAI(base_url=base_url, api_key=api_key).chat.completions, data["messages"]
    while (turn := chat.create(model="policy", messages=messages, tools=TOOLS).choices[0].message).tool_calls:
        messages += [turn, *({"role": "tool", "tool_call_id": call.id, "content": "3, 4"} for call in turn.tool_calls)]
    names = {"reply": turn.content, "chat": chat, "json": json, "os": os, "re": re, "parity_points": parity_points}
    return eval(data["code"], names)


def query(sql: str) -> list:
    """Ask the database.

    Args:
        sql: The query.
    """
    return sqlite3.connect(":memory:").execute(sql).fetchall()


def camera(shelf: str) -> list:
    """Take a picture of a shelf.

    Args:
        shelf: Its label.
    """
    return [{"type": "image", "image": f"{shelf}.png"}, {"type": "text", "text": shelf}]


def rows_found(completions, **_):
    results = [[turn["content"] for turn in turns if turn["role"] == "tool"] for turns in completions]
    return [sum(isinstance(row, tuple) for rows in of_episode for row in rows) for of_episode in results]
