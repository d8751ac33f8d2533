"""Wheels with next to nothing in them, and lists that pin them, for tests that run a real pip."""

import hashlib
import zipfile
from pathlib import Path


def wheel(folder: Path, name: str, version: str, files: dict[str, str] | None = None) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    file, info = folder / f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info"
    texts = {
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        **(files or {}),
    }
    texts[f"{info}/RECORD"] = "".join(f"{part},,\n" for part in [*texts, f"{info}/RECORD"])
    with zipfile.ZipFile(file, "w") as archive:
        for part, text in texts.items():
            entry = zipfile.ZipInfo(part)
            entry.external_attr = (0o100755 if text.startswith("#!") else 0o100644) << 16
            archive.writestr(entry, text)
    return file


def pin(file: Path, *, equals: str = "==", marker: str = "") -> str:
    name, version = file.name.split("-")[:2]
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    return f"{name.replace('_', '-')}{equals}{version}{marker} --hash=sha256:{digest}\n"
