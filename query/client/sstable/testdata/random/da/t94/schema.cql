CREATE TABLE IF NOT EXISTS random.t94 (
    p0 blob,
    p1 frozen<set<time>>,
    c0 date,
    c1 uuid,
    a0 frozen<list<frozen<set<boolean>>>> static,
    PRIMARY KEY ((p0, p1), c0, c1)
) WITH ID = 67437760-00fc-11f2-8df9-5360673ab075
    AND CLUSTERING ORDER BY (c0 ASC, c1 DESC)
    AND additional_write_policy = '99p'
    AND allow_auto_snapshot = true
    AND bloom_filter_fp_chance = 0.01
    AND caching = {'keys': 'ALL', 'rows_per_partition': 'NONE'}
    AND cdc = false
    AND comment = ''
    AND compaction = {'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy', 'enabled': 'false', 'max_threshold': '32', 'min_threshold': '4'}
    AND compression = {'enabled': 'false'}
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
ALTER TABLE random.t94 DROP a0 USING TIMESTAMP 1798269503782000;
ALTER TABLE random.t94 ADD a0 frozen<list<frozen<set<boolean>>>> static;
