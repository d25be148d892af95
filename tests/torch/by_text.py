"""A reward that differs between responses, even if all are cut off and so have no answer."""


def score(completions, **_):
    return [sum(map(ord, str(text))) % 7 for text in completions]
