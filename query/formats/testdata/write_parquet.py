"""Writes testdata/parquet: small files of pyarrow's with each encoding and codec, and what pyarrow reads from them."""
import datetime
import decimal
import pathlib
import subprocess
import sys

import pyarrow as pa
import pyarrow.parquet as pq

HERE = pathlib.Path(__file__).parent
FLAT = pa.table({
    "id": pa.array([1, -2**63, 2**63 - 1, 4, 5], pa.int64()),
    "code": ["01/13/09", "01/14/09", None, "", "NA"],
    "price": [10.0, 20.0, float("nan"), -0.0, None],
    "flag": [True, False, None, True, True],
})
TYPES = pa.table({
    "i8": pa.array([-128, None], pa.int8()), "u16": pa.array([65535, 0], pa.uint16()),
    "u32": pa.array([2**32 - 1, 0], pa.uint32()), "u64": pa.array([2**64 - 1, 0], pa.uint64()),
    "money": pa.array([decimal.Decimal("-1.50"), None], pa.decimal128(30, 2)),
    "day": [datetime.date(1969, 12, 31), None], "clock": pa.array([1, 86399999], pa.time32("ms")),
    "at": pa.array([-1, 1700000000123456789], pa.timestamp("ns")), "nothing": pa.nulls(2),
})
NESTED = pa.table({
    "items": [[{"sku": "a", "sizes": [1, None]}, None, {"sku": None, "sizes": []}], [], None],
    "tags": pa.array([[("k", 1), ("l", None)], None, []], pa.map_(pa.string(), pa.int32())),
})


def write(name: str, table: pa.Table, **options: object) -> None:
    path = HERE / "parquet" / f"{name}.parquet"
    pq.write_table(table, path, store_schema=False, write_statistics=False, **options)
    rows = subprocess.check_output([sys.executable, HERE / "pyarrow_rows.py", path])
    path.with_suffix(".rows").write_bytes(rows)


for codec in "none", "snappy", "gzip", "brotli", "lz4", "zstd":
    write(codec, FLAT, compression=codec)
write("checksums", FLAT, write_page_checksum=True, row_group_size=3, use_dictionary=False)
for name, texts in ("delta", "DELTA_BYTE_ARRAY"), ("lengths", "DELTA_LENGTH_BYTE_ARRAY"):
    encodings = {"id": "DELTA_BINARY_PACKED", "code": texts, "price": "BYTE_STREAM_SPLIT", "flag": "RLE"}
    write(name, FLAT, compression="none", use_dictionary=False, column_encoding=encodings, data_page_version="2.0")
write("types", TYPES, compression="none", use_dictionary=False)
write("nested", NESTED, compression="none")
write("int96", pa.table({"at": pa.array([-1, 1700000000123456], pa.timestamp("us"))}), use_deprecated_int96_timestamps=True)
