"""Draws pictures of one to five shapes, and writes them as `datasets` saves images: python generate.py [FOLDER]."""

import io
import random
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from PIL import Image, ImageDraw

QUESTION = "How many shapes are there? Answer with a number."
SIZES = {"train": 200, "eval": 100}
COLOURS = ("red", "blue", "green", "orange")
CELL, MOST_SHAPES = 64, 5


def picture(num_shapes: int, lot: random.Random) -> bytes:
    """A PNG file with circles and squares, each in its own cell of a 4 × 4 grid."""
    image = Image.new("P", (4 * CELL, 4 * CELL), "white")
    pen = ImageDraw.Draw(image)
    for cell in lot.sample(range(16), num_shapes):
        x, y = (CELL * at + CELL // 2 + lot.randint(-6, 6) for at in divmod(cell, 4))
        radius = lot.randint(16, 22)
        draw = pen.ellipse if lot.random() < 0.5 else pen.rectangle
        draw((x - radius, y - radius, x + radius, y + radius), fill=lot.choice(COLOURS))
    file = io.BytesIO()
    image.save(file, "PNG")
    return file.getvalue()


def main(folder: Path) -> None:
    """Write train.parquet and eval.parquet. Each count is equally frequent."""
    for name, size in SIZES.items():
        lot, counts = random.Random(name), [1 + at % MOST_SHAPES for at in range(size)]
        images = [{"bytes": picture(count, lot), "path": f"{name}-{at}.png"} for at, count in enumerate(counts, 1)]
        pq.write_table(
            pa.table({"prompt": [QUESTION] * size, "image": images, "answer": counts}), folder / f"{name}.parquet"
        )


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else Path(__file__).parent)
