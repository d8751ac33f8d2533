r"""A small parser that rewrites TeX and Unicode mathematics in one plain spelling.

It drops what only changes the look (delimiters, sizes, fonts, colours), and gives every argument its braces:
"$\left(\dfrac12, √3\right)$" becomes "(\frac{1}{2}, \sqrt{3})". What it does not know stays as it is.
"""

import re
import unicodedata

_TOKEN = re.compile(r"\\[a-zA-Z]+|\\.|[<>]=|[a-zA-Z]+|\d+(?:\.\d+)?|⁻?[⁰¹²³⁴⁵⁶⁷⁸⁹]+|\s+|.", re.DOTALL)
# \frac, \bar and the like in a text whose backslashes were read as escapes, e.g. in a JSON file written by hand.
_ESCAPED = re.compile(r"\f(?=rac)|[\b](?=ar|inom)|\t(?=ext\{|imes|heta)|\r(?=ight|angle)")
_BACKSLASHED = {"\f": r"\f", "\b": r"\b", "\t": r"\t", "\r": r"\r"}

_SIZES = {rf"\{size}{side}" for size in ("big", "Big", "bigg", "Bigg") for side in ("", "l", "r")}
_DROPPED = {"$", r"\(", r"\)", r"\[", r"\]", r"\displaystyle", r"\large", r"\Large", r"\bf", r"\checkmark", *_SIZES}
_SPACES = {r"\,", r"\;", r"\:", "\\ ", r"\quad", r"\qquad", "~"}
_FONTS = {r"\bm", r"\boldsymbol", r"\mathbf", r"\mathsf", r"\mathtt", r"\mathit", r"\underline"}
_TEXTS = {r"\text", r"\mathrm", r"\textbf", r"\textit", r"\textrm", r"\textnormal", r"\emph", r"\mbox", r"\rm"}
_FRACTIONS = {r"\frac", r"\dfrac", r"\tfrac", r"\cfrac"}
_ROOTS = {r"\sqrt", "sqrt", "√"}
_SPELLINGS = {
    r"\lbrace": r"\{", r"\rbrace": r"\}", r"\langle": "(", r"\rangle": ")", r"\varnothing": r"\emptyset",
    r"\colon": ":", "∶": ":", "pi": r"\pi", "infty": r"\infty", "infinity": r"\infty", ">=": r"\ge ", "<=": r"\le ",
    "−": "-", "–": "-", "×": r"\times ", "·": r"\cdot ", "÷": "/", "π": r"\pi ", "∞": r"\infty ", "±": r"\pm ",
    "°": r"^\circ", "≤": r"\le ", "≥": r"\ge ", "≠": r"\ne ", "∪": r"\cup ", "∩": r"\cap ", "∈": r"\in ",
    "½": r"\frac{1}{2}", "¼": r"\frac{1}{4}", "¾": r"\frac{3}{4}", "（": "(", "）": ")", "，": ",", "：": ":",
    "。": ".", "％": "%", "μ": "µ",
}  # fmt: skip


def normalise(text: str) -> str:
    """The text in plain spelling, with single spaces."""
    text = unicodedata.normalize("NFC", _ESCAPED.sub(lambda escape: _BACKSLASHED[escape[0]], text))
    try:
        return " ".join(_Parser(text).until("").split())
    except RecursionError:  # hundreds of open braces are no answer
        return text


class _Parser:
    def __init__(self, text: str) -> None:
        self._ahead: list[str] = _TOKEN.findall(text)[::-1]

    def until(self, closing: str) -> str:
        """Everything before a closing token, which stays unread, or to the end."""
        pieces: list[str] = []
        while self._peek() not in (closing, ""):
            if self._peek() == r"\," and pieces and pieces[-1][-1:].isdigit() and re.match(r"\d{3}", self._peek(1)):
                self._ahead[-1] = ","  # 70\,000
            piece = self._item()
            if pieces and piece[:1].isalpha() and re.search(r"\\[a-zA-Z]+$", pieces[-1]) and pieces[-1] != r"^\circ":
                pieces.append(" ")  # or it would continue the command's name
            pieces += [piece] if piece else []
        return "".join(pieces)

    def _item(self) -> str:
        token = self._ahead.pop()
        if token == "{":
            group = self._enclosed("{", "}")
            return group[1] if group in ("{,}", "{:}") else group
        if token in (r"\left", r"\right"):
            self._skip(".")
            return ""
        if token == r"\!":
            self._skip_spaces()
            return ""
        if token in (r"\color", r"\textcolor"):
            self._argument()
            return _inside(self._argument()) if self._peek() == "{" else ""
        if token in _FONTS:
            return _inside(self._argument())
        if token in _TEXTS:
            return _as_text(_inside(self._argument()), token)
        if token in _FRACTIONS:
            return rf"\frac{self._argument(is_one_character=True)}{self._argument(is_one_character=True)}"
        if token in _ROOTS:
            return self._root()
        if token == r"\mathbb":
            return token + self._argument(is_one_character=True)
        return _symbol(token)

    def _root(self) -> str:
        degree = self._enclosed("[", "]") if self._skip("[") else ""
        self._skip_spaces()
        if not self._skip("("):
            return rf"\sqrt{degree}{self._argument(is_one_character=self._peek().isalpha() and self._peek() != 'pi')}"
        radicand = self.until(")")
        while radicand.count("(") > radicand.count(")") and self._skip(")"):
            radicand += ")" + self.until(")")
        return rf"\sqrt{degree}{{{radicand}" + "}" * self._skip(")")

    def _argument(self, *, is_one_character: bool = False) -> str:
        """A command's next argument, in braces."""
        self._skip_spaces()
        if self._skip("{"):
            return self._enclosed("{", "}")
        if is_one_character and len(token := self._peek()) > 1 and token[0].isalnum():
            self._ahead[-1:] = [token[1:], token[0]]
        return f"{{{self._item() if self._ahead else ''}}}"

    def _enclosed(self, opening: str, closing: str) -> str:
        """What follows an opening token. If it is never closed, it stays so, and no algebra will accept it."""
        return opening + self.until(closing) + closing * self._skip(closing)

    def _peek(self, further: int = 0) -> str:
        return self._ahead[-1 - further] if len(self._ahead) > further else ""

    def _skip(self, token: str) -> bool:
        return self._peek() == token and bool(self._ahead.pop())

    def _skip_spaces(self) -> None:
        while self._peek().isspace():
            self._ahead.pop()


def _inside(group: str) -> str:
    return group[1:-1] if group.endswith("}") else group


def _as_text(content: str, command: str) -> str:
    is_constant = command == r"\mathrm" and content in ("e", "i")
    return content if is_constant or re.fullmatch(r"\s*-?[\d.,]*\d\s*", content) else rf"\text{{{content}}}"


def _symbol(token: str) -> str:
    if token in _DROPPED:
        return ""
    if token in _SPACES or token.isspace():
        return " "
    if token[-1] in "⁰¹²³⁴⁵⁶⁷⁸⁹":
        return f"^{{{unicodedata.normalize('NFKC', token).replace('−', '-')}}}"
    return _SPELLINGS.get(token, token)
