"""Every figure is measured in rounds, and reported as their median and range."""
import argparse
import statistics
import time


def options(description, rounds=5, **defaults):
    """Parses --rounds, and an option for each further default. An option whose default is a list takes several."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in {"rounds": rounds, **defaults}.items():
        is_list = isinstance(default, list)
        parser.add_argument("--" + name.replace("_", "-"), default=default, help="default: %(default)s",
                            type=type(default[0] if is_list else default), nargs="+" if is_list else None)
    return parser.parse_args()


def report(label, values, unit="", digits=2):
    """Prints, for example, `label  0.90x (0.87 to 0.93, n=5)`."""
    values = list(values)
    median, low, high = (f"{pick(values):.{digits}f}" for pick in (statistics.median, min, max))
    print(f"{label:72} {median}{unit} ({low} to {high}, n={len(values)})", flush=True)


def ratios(values, baselines):
    """Divides round by round, which cancels out drift in the machine's speed."""
    return [value / baseline for value, baseline in zip(values, baselines, strict=True)]


def compare(label, values, baselines, unit, digits=2):
    """Reports the ratio, and below it both sides."""
    report(label, ratios(values, baselines), "x")
    report("  measured", values, unit, digits)
    report("  baseline", baselines, unit, digits)


def seconds(function, *arguments):
    began = time.perf_counter()
    function(*arguments)
    return time.perf_counter() - began
