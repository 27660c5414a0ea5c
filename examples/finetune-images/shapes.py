"""Draw synthetic images into DIRECTORY/CLASS/NUMBER.jpg: python shapes.py COUNT DIRECTORY."""

import random
import sys
from pathlib import Path

from PIL import Image, ImageDraw

CORNERS = {"circle": 60, "square": 4, "triangle": 3}

draw = random.Random(1)
for number in range(int(sys.argv[1])):
    shape = draw.choice(list(CORNERS))
    width, height = draw.randint(96, 128), draw.randint(96, 128)
    light, dark = (tuple(draw.randint(low, low + 100) for _ in range(3)) for low in (155, 0))
    image = Image.new("RGB", (width, height), light)
    circle = (width // 2 + draw.randint(-10, 10), height // 2 + draw.randint(-10, 10), draw.randint(22, 36))
    ImageDraw.Draw(image).regular_polygon(circle, CORNERS[shape], rotation=draw.randrange(360), fill=dark)
    path = Path(sys.argv[2], shape, f"{number}.jpg")
    path.parent.mkdir(parents=True, exist_ok=True)
    image.save(path)
