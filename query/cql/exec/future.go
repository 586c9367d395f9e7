package exec

// maxKeptTimestamp is the year 2116 in nanoseconds. It leaves room for conditional writes, which are stamped above what
// they read.
const maxKeptTimestamp = 1 << 62

// keepsFuture reports whether a timestamp beyond MaxAhead is accepted, as an import asks for another database's cells.
// Clocks and purge horizons never follow the timestamps of cells, so only the partition that is written is affected.
func (r *request) keepsFuture(timestamp int64) bool {
	if !r.params.FutureTimestamps || timestamp > maxKeptTimestamp {
		return false
	}
	me, err := r.asker()
	return err == nil && me.superuser()
}
