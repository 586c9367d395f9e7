package sql

const timeDocsNote = "[Dates and times](dates-and-times.md) describes the types, time zones, units and formats. " +
	"A function of a `timestamptz` uses the session's time zone."

var timeDocs = [][2]string{
	{"current_timestamp([digits]) → timestamptz\nstatement_timestamp() → timestamptz\ntransaction_timestamp() → timestamptz",
		"Time at which the statement began."},
	{"localtimestamp([digits]) → timestamp\ncurrent_date() → date\ncurrent_time([digits]) → time\nlocaltime([digits]) → time",
		"The same time on the clocks of the session's zone."},
	{"clock_timestamp() → timestamptz", "Current time, which advances while the statement runs."},
	{"timezone(zone, timestamp) → timestamp",
		"Also `timestamp AT TIME ZONE zone`. Converts a `timestamptz` to the zone's local time, or the reverse."},
	{"extract(field, value) → decimal\ndate_part(field, value) → double",
		"Field of a timestamp, date, time or interval. Also `extract(field FROM value)`."},
	{"year(value) → bigint\nquarter(value) → bigint\nmonth(value) → bigint\nweek(value) → bigint\n" +
		"day(value) → bigint\nhour(value) → bigint\nminute(value) → bigint\nsecond(value) → bigint",
		"Short forms of `extract`, without fractions."},
	{"date(timestamp) → date", "Date of a timestamp."},
	{"date_trunc(unit, timestamp[, zone]) → timestamp", "Start of the unit that contains the timestamp. It also truncates intervals."},
	{"date_bin(stride, timestamp, origin) → timestamp", "Start of the stride that contains the timestamp, counted from `origin`."},
	{"time_bucket(width, timestamp) → timestamp", "Start of the bucket that contains the timestamp. Buckets are aligned in UTC. " +
		"With two integers, it rounds the second down to a multiple of the first."},
	{"date_diff(unit, start, end) → bigint", "Number of unit boundaries between two timestamps."},
	{"age(end, start) → interval", "Difference in years, months, days and time. With one argument, `end` is today."},
	{"overlaps(start1, end1, start2, end2) → boolean",
		"Whether two periods overlap. Also `(start1, end1) OVERLAPS (start2, end2)`. An end may be an interval."},
	{"isfinite(value) → boolean", "False for `'infinity'` and `'-infinity'`."},
	{"justify_hours(interval) → interval\njustify_days(interval) → interval\njustify_interval(interval) → interval",
		"Turns each 24 hours into a day, each 30 days into a month, or both."},
	{"make_date(year, month, day) → date\nmake_time(hour, minute, seconds) → time\n" +
		"make_timestamp(year, month, day, hour, minute, seconds) → timestamp\n" +
		"make_timestamptz(year, month, day, hour, minute, seconds[, zone]) → timestamptz", "Builds a value from its fields."},
	{"make_interval(years, months, weeks, days, hours, mins, secs) → interval",
		"Builds an interval. Arguments default to 0 and may be named: `make_interval(days => 3)`."},
	{"from_unixtime(seconds) → timestamptz", "Converts seconds since 1970."},
	{"to_timestamp(value[, format]) → timestamptz", "Converts seconds since 1970, or reads a text by a format."},
	{"to_date(text, format) → date", "Reads a date, as in `to_date('02.01.2024', 'DD.MM.YYYY')`."},
	{"to_char(value, format) → text",
		"Formats a timestamp, an interval or a number, as in `'YYYY-MM-DD HH24:MI:SS'` or `'FM9,990.00'`."},
	{"to_number(text, format) → decimal", "Reads a number, as in `to_number('1,234.50', '9,999.99')`."},
}

const seriesDocsNote = "[SQL for time series](sql-time-series.md) has examples. `first(value, time)` and `last(value, time)` are " +
	"synonyms of `min_by` and `max_by`."

var seriesDocs = [][2]string{
	{"time_bucket_gapfill(width, time[, start[, finish]]) → timestamp",
		"Like `time_bucket`. In GROUP BY, it adds a row of NULLs for each bucket that a series lacks."},
	{"locf(value[, before]) → same type", "Replaces a NULL by the last value before it, or else by `before`."},
	{"interpolate(number) → double", "Replaces a NULL by the point on the straight line between the values around it."},
	{"increase(number, time) → double", "Aggregate: how much a counter rose. A fall counts as a reset to zero."},
	{"rate(number, time) → double", "Aggregate: `increase`, divided by the seconds from the first value to the last."},
}
