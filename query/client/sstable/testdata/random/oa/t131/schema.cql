CREATE TABLE IF NOT EXISTS random.t131 (
    p0 frozen<list<double>>,
    c0 tinyint,
    v0 timeuuid static,
    v1 list<decimal> static,
    v2 list<frozen<t131_u0>> static,
    "Z é3" varint,
    a4 blob,
    PRIMARY KEY (p0, c0)
) WITH ID = 6a21b820-00fc-11f2-8df9-5360673ab075
    AND CLUSTERING ORDER BY (c0 DESC)
    AND additional_write_policy = '99p'
    AND allow_auto_snapshot = true
    AND bloom_filter_fp_chance = 0.01
    AND caching = {'keys': 'ALL', 'rows_per_partition': 'NONE'}
    AND cdc = false
    AND comment = ''
    AND compaction = {'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy', 'enabled': 'false', 'max_threshold': '32', 'min_threshold': '4'}
    AND compression = {'chunk_length_in_kb': '1', 'class': 'org.apache.cassandra.io.compress.SnappyCompressor'}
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
ALTER TABLE random.t131 DROP a4 USING TIMESTAMP 1798269472368000;
ALTER TABLE random.t131 ADD a4 blob;
