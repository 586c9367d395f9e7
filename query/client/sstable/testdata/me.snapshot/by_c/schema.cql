CREATE MATERIALIZED VIEW IF NOT EXISTS formats.by_c AS SELECT a, b, c FROM formats.wide
	WHERE a IS NOT NULL AND b IS NOT NULL AND c IS NOT NULL
	PRIMARY KEY (c, a, b)
	WITH ID = 270083f0-fffd-11f1-9917-93f6bf1534ad
	AND CLUSTERING ORDER BY (a ASC, b ASC)
	AND bloom_filter_fp_chance = 0.01
	AND dclocal_read_repair_chance = 0.1
	AND crc_check_chance = 1.0
	AND default_time_to_live = 0
	AND gc_grace_seconds = 864000
	AND min_index_interval = 128
	AND max_index_interval = 2048
	AND memtable_flush_period_in_ms = 0
	AND read_repair_chance = 0.0
	AND speculative_retry = '99PERCENTILE'
	AND comment = ''
	AND caching = { 'keys': 'ALL', 'rows_per_partition': 'NONE' }
	AND compaction = { 'max_threshold': '32', 'min_threshold': '4', 'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy' }
	AND compression = { 'chunk_length_in_kb': '64', 'class': 'org.apache.cassandra.io.compress.LZ4Compressor' }
	AND cdc = false
	AND extensions = {  };
