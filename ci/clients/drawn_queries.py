"""Seeded rows and queries for S3 Select, each query with its equivalent for DuckDB."""

import re
from random import Random
from typing import Any

COLUMNS = {"id": "BIGINT", "age": "BIGINT", "price": "DECIMAL(18,2)", "name": "VARCHAR", "city": "VARCHAR", "seen": "TIMESTAMP"}
WORDS = ["Ann", "ann", "Zoë", "", " padded ", "a,b", "a;b", 'say "hi"', "two\nlines", "100%", "a_b", "日本", "back\\slash", "it's"]

# For each kind of expression: its leaves and its compounds. `$kind` is drawn again, and `{ours~theirs}` marks where the dialects differ.
GRAMMAR: dict[str, tuple[list[str], list[str]]] = {
    "int": (
        ["CAST(s.age AS BIGINT)", "(s.id + 0)", "$small"],
        ["$int + $int", "$int - $int", "$int * $small", "-($int)", "($int {/~//} NULLIF($int, 0))", "$int % 7", "CHAR_LENGTH($text)"]
        + ["COALESCE($int, $int)", "CASE WHEN $bool THEN $int ELSE $int END", "CASE $int WHEN $small THEN 1 WHEN $int THEN 2 END"]
        + ["EXTRACT($part FROM $time)", "{DATE_DIFF(~date_sub('}$part{~'}, $time, $time)", "CAST({~trunc}($decimal) AS BIGINT)"],
    ),
    "decimal": (["(s.price + 0)", "12.5"], ["$decimal + $int", "$decimal - $decimal", "$decimal * 1.5", "CAST($decimal AS DECIMAL(18,1))"]),
    "text": (
        ["s.name", "CITY", 's."city"', "'Ann'", "'it''s'"],
        ["LOWER($text)", "UPPER($text)", "TRIM($text)", "TRIM($side 'an ' FROM $text)", "$text || $text", "NULLIF($text, $text)"]
        + ["SUBSTRING($text, $small)", "SUBSTRING($text FROM $small FOR $small)", "CAST($int AS STRING)", "COALESCE($text, 'none')"]
        + ["{TO_STRING~strftime}($time, {'yyyy MMM dd hh:mm:ss a'~'%Y %b %d %I:%M:%S %p'})"],
    ),
    "time": (
        ["CAST(s.seen AS TIMESTAMP)", "{`2020-03-15T`~TIMESTAMP '2020-03-15'}"],
        ["{DATE_ADD(month, -13, ~(to_months(-13) + }$time)", "{DATE_ADD(hour, 7, ~(to_hours(7) + }$time)"],
    ),
    "bool": (
        ["s.age $compare 30", "s.price $compare 7", "s.name $compare s.city"],
        ["$int $compare $int", "$decimal $compare $int", "$text $compare $text", "$time $compare $time", "$int IS $not NULL"]
        + ["$bool AND $bool", "$bool OR $bool", "NOT $bool", "($bool)", "$int $not BETWEEN $int AND $int", "$int $not IN (1, $int, $int)"]
        + ["$text $not LIKE '$wild$wild$wild' ESCAPE '!'", "$text $not IN ('ann', NULL, $text)", "($bool) IS $not TRUE"],
    ),
    "item": ([], ["$int", "$decimal", "$text", "$bool", "CAST($decimal AS DOUBLE) / 3"]),
    "total": ([], ["COUNT(*)", "COUNT($int)", "$fold($int)", "$fold($decimal)", "$fold(s.price)", "$fold(s.age) + 1"]),
    "query": (
        [],
        ["SELECT $item AS a, $item AS b FROM S3Object s WHERE $bool $limit", "SELECT $total AS a, $total AS b FROM S3Object s WHERE $bool"],
    ),
    "limit": (["", "", "LIMIT $small"], []),
    "fold": (["SUM", "AVG", "MIN", "MAX"], []),
    "small": (["0", "1", "2", "3", "10"], []),
    "compare": (["=", "<>", "!=", "<", "<=", ">", ">="], []),
    "not": (["", "NOT"], []),
    "wild": (["%", "%", "%", "_", "a", "n", "!%", "!_"], []),
    "side": (["LEADING", "TRAILING", "BOTH"], []),
    "part": (["year", "month", "day", "hour", "minute", "second"], []),
}


def draw_row(random: Random, number: int) -> dict[str, Any]:
    # DuckDB counts January 31 to February 28 as a whole month, and Select does not. So no day is that late.
    seen = f"{random.randint(2019, 2021)}-{random.randint(1, 12):02}-{random.randint(1, 26):02}T{random.randint(0, 23):02}:07:{number % 60:02}Z"
    age, price, seen = (value if random.random() < 0.9 else None for value in (random.randint(-9, 120), random.randint(-999, 9999) / 100, seen))
    return dict(zip(COLUMNS, (number, age, price, random.choice(WORDS), random.choice(WORDS), seen)))


def expand(random: Random, kind: str, depth: int) -> str:
    leaves, compounds = GRAMMAR[kind]
    choices = (compounds or leaves) if depth > 0 and random.random() < 0.8 else (leaves or compounds)
    return re.sub(r"\$([a-z]+)", lambda found: expand(random, found[1], depth - 1), random.choice(choices))


def draw_query(random: Random) -> tuple[str, str]:
    """A query for Select, and the same for DuckDB."""
    both, difference = expand(random, "query", 5), re.compile(r"\{(.*?)~(.*?)\}")
    return difference.sub(r"\1", both), difference.sub(r"\2", both)
