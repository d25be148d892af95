"""Helpers of llama-server.sh and llama-voter.sh.

served.py photographs DIR            writes DIR/train/, DIR/test.jsonl and DIR/choices.txt
served.py expect CHECKPOINT TEST     prints transformers' responses to llama.cpp's prompt
served.py ask URL TEST ANSWERS NAME  asks a server the rows of `coordinator answer`, and compares the responses
"""

import base64
import json
import random
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

QUESTION = "What is in this photograph? Answer with one word."
# Photographs that come with scikit-image, by what they show.
SUBJECTS = {"astronaut": "astronaut", "cat": "chelsea", "coffee": "coffee", "rocket": "rocket", "coins": "coins"}
TILE = (512, 512)
# Unlike transformers and Quorum, llama.cpp puts a blank line before the image.
PROMPT = "<|im_start|>User:\n\n<image>{}<end_of_utterance>\nAssistant:"


def photographs(folder):
    """Random crops: 20 for training and 20 for the test.

    They have the tile's size, because each runtime resizes in its own way.
    """
    from PIL import Image
    from skimage import data

    draw, rows = random.Random(0), []
    for part in ("train", "test"):
        (folder / part).mkdir(parents=True, exist_ok=True)
        for n in range(4):
            for subject, name in SUBJECTS.items():
                whole = Image.fromarray(getattr(data, name)()).convert("RGB")
                width, height = (int(side * draw.uniform(0.4, 0.9)) for side in whole.size)
                left, top = draw.randrange(whole.width - width), draw.randrange(whole.height - height)
                image = f"{part}/{n}-{name}.jpg"
                whole.crop((left, top, left + width, top + height)).resize(TILE).save(folder / image)
                rows += [{"image": image, "question": QUESTION, "answer": [subject]}] * (part == "test")
    (folder / "test.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (folder / "choices.txt").write_text("\n".join(SUBJECTS))


def expect(checkpoint, test):
    """What a server that has the right weights responds."""
    from PIL import Image
    from transformers import AutoModelForImageTextToText, AutoProcessor

    processor, model = (kind.from_pretrained(checkpoint) for kind in (AutoProcessor, AutoModelForImageTextToText))
    for row in map(json.loads, test.read_text().splitlines()):
        image = Image.open(test.parent / row["image"]).convert("RGB").resize(TILE)
        inputs = processor(text=PROMPT.format(row["question"]), images=[image], do_resize=False, return_tensors="pt")
        tokens = model.generate(**inputs, do_sample=False, max_new_tokens=16)[0, inputs["input_ids"].shape[1] :]
        print(json.dumps({"response": processor.decode(tokens, skip_special_tokens=True)}))


def reply(url, image, question):
    """The server's greedy response, and its number of prompt tokens. Waits for a server that is starting."""
    picture = {"url": "data:image/jpeg;base64," + base64.b64encode(image.read_bytes()).decode()}
    content = [{"type": "image_url", "image_url": picture}, {"type": "text", "text": question}]
    body = {"model": "mine", "temperature": 0, "max_tokens": 16, "messages": [{"role": "user", "content": content}]}
    headers = {"content-type": "application/json", "authorization": "Bearer test-key"}
    request = urllib.request.Request(f"{url}/v1/chat/completions", json.dumps(body).encode(), headers)
    for _ in range(60):
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=600) as response:
                whole = json.load(response)
            return whole["choices"][0]["message"]["content"], whole["usage"]["prompt_tokens"]
        except urllib.error.URLError as error:
            if getattr(error, "code", 503) != 503:
                raise
            time.sleep(1)
    sys.exit(f"{url} did not start")


def ask(url, test, answers, name):
    """Prints a line of CSV: name, rows, responses equal to Quorum's, right ones, Quorum's right ones, most
    prompt tokens.

    Nine in ten of llama-server's responses must be those of expected.jsonl, beside `answers`.
    """
    paths = test, answers, answers.with_name("expected.jsonl")
    rows, own, expected = ([json.loads(line) for line in path.read_text().splitlines()] for path in paths)
    replies = [reply(url, test.parent / row["image"], row["question"]) for row in rows]
    served, own = [text.strip() for text, _ in replies], [row["response"].strip() for row in own]
    equal = sum(a == b for a, b in zip(served, own, strict=True))
    right = [sum(t.lower().rstrip(".") in row["answer"] for t, row in zip(texts, rows, strict=True)) for texts in (served, own)]
    print(name, len(rows), equal, *right, max(tokens for _, tokens in replies), sep=",")
    others = [(text, row["response"]) for text, row in zip(served, expected, strict=True) if text != row["response"].strip()]
    print(f"{name} differs from transformers in {len(others)} of {len(rows)}: {others}", file=sys.stderr)
    if name.startswith("llama-server") and len(others) > 0.1 * len(rows):
        sys.exit(1)


if __name__ == "__main__":
    if sys.argv[1] == "photographs":
        photographs(Path(sys.argv[2]))
    elif sys.argv[1] == "expect":
        expect(sys.argv[2], Path(sys.argv[3]))
    else:
        ask(sys.argv[2], Path(sys.argv[3]), Path(sys.argv[4]), sys.argv[5])
