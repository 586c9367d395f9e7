"""Prints what pyarrow reads from a Parquet file, for TestParquetEqualsPyarrow: the CQL types, then a line for each row.

Exits with status 3 if pyarrow refuses the file.
"""
import math
import struct
import sys
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

SCALARS = {
    "bool": "boolean", "int8": "tinyint", "int16": "smallint", "int32": "int", "int64": "bigint", "uint8": "smallint",
    "uint16": "int", "uint32": "bigint", "uint64": "varint", "halffloat": "float", "float": "float", "double": "double",
    "string": "text", "large_string": "text", "null": "text", "binary": "blob", "large_binary": "blob",
    "fixed_size_binary": "blob", "decimal128": "decimal", "decimal256": "decimal", "date32": "date", "time32": "time",
    "time64": "time", "timestamp": "timestamp", "extension<arrow.uuid>": "uuid", "extension<arrow.json>": "text",
}
NANOS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}


def cql(t: pa.DataType) -> str:
    if pa.types.is_map(t):
        return f"map<{cql(t.key_type)},{cql(t.item_type)}>"
    if pa.types.is_struct(t):
        return "{" + ",".join(f"{f.name} {cql(f.type)}" for f in t) + "}"
    if pa.types.is_nested(t):
        return f"list<{cql(t.value_type)}>"
    if pa.types.is_dictionary(t):
        return cql(t.value_type)
    return SCALARS[str(t).split("[")[0].split("(")[0]]


def exact(v: Any) -> str:
    """Writes a value so that different values differ."""
    if not v.is_valid:
        return "null"
    if pa.types.is_map(v.type):
        return "[" + "".join(exact(pair[0]) + "," + exact(pair[1]) + "," for pair in v.values) + "]"
    if pa.types.is_struct(v.type):
        return "[" + "".join(exact(v[i]) + "," for i in range(v.type.num_fields)) + "]"
    if pa.types.is_nested(v.type):
        return "[" + "".join(exact(e) + "," for e in v.values) + "]"
    kind = cql(v.type)
    if kind in ("timestamp", "time"):
        return str(v.value * NANOS[v.type.unit])
    if kind == "date":
        return str(v.value)
    value = v.as_py()
    if kind in ("float", "double"):
        return "NaN" if math.isnan(value) else struct.pack(">d", value).hex()
    if kind == "decimal":
        sign, digits, exponent = value.as_tuple()
        return f"{int('-' * sign + ''.join(map(str, digits)))}e{exponent}"
    if kind in ("text", "blob"):
        return "x" + (value.encode() if kind == "text" else value).hex()
    return str(value)


def main() -> None:
    try:
        # Microseconds, since nanoseconds overflow after the year 2262.
        table = pq.ParquetFile(sys.argv[1], page_checksum_verification=True, coerce_int96_timestamp_unit="us").read()
    except (OSError, pa.ArrowException) as e:
        print(e)
        sys.exit(3)
    print("|".join(cql(f.type) for f in table.schema))
    for row in zip(*table.columns):
        print("|".join(exact(v) for v in row))


main()
