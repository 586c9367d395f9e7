CREATE TYPE IF NOT EXISTS random.t72_u0 (
    f0 time,
    f1 timestamp
);
CREATE TABLE IF NOT EXISTS random.t72 (
    p0 inet,
    c0 timestamp,
    c1 frozen<t72_u0>,
    "Z é5" frozen<list<frozen<set<int>>>> static,
    v0 decimal,
    v2 frozen<set<frozen<t72_u1>>>,
    v3 text,
    "Z é6" list<int>,
    a4 list<frozen<t72_u2>>,
    v1 set<frozen<set<timestamp>>>,
    PRIMARY KEY (p0, c0, c1)
) WITH ID = 6694e7e0-00fc-11f2-8df9-5360673ab075
    AND CLUSTERING ORDER BY (c0 ASC, c1 ASC)
    AND additional_write_policy = '99p'
    AND allow_auto_snapshot = true
    AND bloom_filter_fp_chance = 0.01
    AND caching = {'keys': 'ALL', 'rows_per_partition': 'NONE'}
    AND cdc = false
    AND comment = ''
    AND compaction = {'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy', 'enabled': 'false', 'max_threshold': '32', 'min_threshold': '4'}
    AND compression = {'chunk_length_in_kb': '4', 'class': 'org.apache.cassandra.io.compress.DeflateCompressor'}
    AND memtable = 'default'
    AND crc_check_chance = 1.0
    AND default_time_to_live = 0
    AND extensions = {}
    AND gc_grace_seconds = 864000
    AND incremental_backups = true
    AND max_index_interval = 2048
    AND memtable_flush_period_in_ms = 0
    AND min_index_interval = 128
    AND read_repair = 'BLOCKING'
    AND speculative_retry = '99p';
