"""Runs a program's test cases and prints one JSON object per case."""

import json
import time


def run(cases):
    for name, case in cases.items():
        started = time.monotonic()
        fault = None
        try:
            case()
        except Exception as error:  # Report any failure and continue with the remaining cases.
            fault = f"{type(error).__name__}: {error}"
        milliseconds = round((time.monotonic() - started) * 1000)
        print(json.dumps({"case": name, "fault": fault, "milliseconds": milliseconds}), flush=True)


def equal(found, expected):
    assert found == expected, f"{found!r} instead of {expected!r}"

