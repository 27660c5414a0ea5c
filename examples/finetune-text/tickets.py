"""Write synthetic support tickets as CSV: python tickets.py COUNT FILE."""

import csv
import random
import sys
from pathlib import Path

PROBLEMS = {
    "billing": ["I was charged twice for {}", "the invoice for {} shows the wrong amount", "I want a refund for {}",
                "my card was declined when I paid for {}", "the discount was not applied to {}"],
    "delivery": ["{} has not arrived", "the courier left {} at the wrong address", "tracking for {} has not changed in days",
                 "when will you ship {}", "the parcel with {} is stuck in customs"],
    "defect": ["{} stopped working after a week", "{} makes a loud noise", "{} does not turn on",
               "a part of {} broke off", "{} gets very hot and smells burnt"],
}  # fmt: skip
PRODUCTS = ["the kettle", "my new laptop", "the printer", "our coffee machine", "the desk lamp", "this blender", "the speaker"]
OPENINGS = ["", "Hello, ", "Good morning, ", "Hi team, ", "Sorry to bother you, but "]
CLOSINGS = [".", ". Please help.", ". This is urgent!", ". Thanks in advance.", ", again."]

draw = random.Random(1)
with Path(sys.argv[2]).open("w", newline="", encoding="utf-8") as file:
    table = csv.writer(file)
    table.writerow(["message", "topic"])
    for _ in range(int(sys.argv[1])):
        topic = draw.choice(list(PROBLEMS))
        problem = draw.choice(PROBLEMS[topic]).format(draw.choice(PRODUCTS))
        table.writerow([draw.choice(OPENINGS) + problem + draw.choice(CLOSINGS), topic])
