CREATE TABLE IF NOT EXISTS formats.snappy (
	k int PRIMARY KEY,
	v text)
	WITH ID = 27380eb0-fffd-11f1-9917-93f6bf1534ad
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
	AND compression = { 'chunk_length_in_kb': '1', 'class': 'org.apache.cassandra.io.compress.SnappyCompressor' }
	AND cdc = false
	AND extensions = {  };
