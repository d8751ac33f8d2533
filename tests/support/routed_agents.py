"""An agent whose clients find their service by the usual variables. The row's column `code` is what it does."""

import asyncio
import subprocess
import sys

import anthropic
import openai

AT_IMPORT = openai.OpenAI(max_retries=0)
ASYNC_AT_IMPORT = openai.AsyncOpenAI(max_retries=0)
CLAUDE_AT_IMPORT = anthropic.Anthropic(max_retries=0)
GO = [{"role": "user", "content": "Go."}]


def ask(client, model="gpt"):
    return client.chat.completions.create(model=model, messages=GO).choices[0].message.content


def ask_claude(client, model="gpt"):
    return client.messages.create(model=model, messages=GO, max_tokens=99).content[0].text


def embed(client, model):
    return client.embeddings.create(model=model, input="Go.")


def ask_async():
    reply = asyncio.run(ASYNC_AT_IMPORT.responses.create(model="gpt", input="Go."))
    return reply.output_text


def ask_in_a_program():
    program = (
        "import json, os, urllib.request as r; body = {'messages': [{'role': 'user', 'content': 'Go.'}]};"
        "reply = r.urlopen(os.environ['OPENAI_BASE_URL'] + '/chat/completions', json.dumps(body).encode());"
        "print(json.load(reply)['choices'][0]['message']['content'])"
    )
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout


def quietly(function, *arguments):
    try:
        return function(*arguments)
    except openai.OpenAIError:
        return "0"


def run(data, **given):
    return float(eval(data["code"], globals() | given))
