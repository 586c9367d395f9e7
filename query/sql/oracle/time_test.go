package oracle

import (
	"math/rand/v2"
	"strings"
	"time"
)

// joined draws from one to most texts, with a separator between them.
func joined(most int, separator, part generator) generator {
	return func(r *rand.Rand) string {
		s := part(r)
		for range r.IntN(most) {
			s += separator(r) + part(r)
		}
		return s
	}
}

// inOrder draws one text from each generator.
func inOrder(list ...generator) generator {
	return func(r *rand.Rand) (s string) {
		for _, g := range list {
			s += g(r)
		}
		return s
	}
}

func word(list string) generator { return oneOf(strings.Fields(list)...) }

// moments are in the years 1906 to 2096, and often near a change of the clocks in Berlin or New York.
func moments(layouts ...string) generator {
	return func(r *rand.Rand) string {
		change := pick[int64](r, 1711846800, 1729990800, 1710054000, 1730613600)
		micros := pick(r, r.Int64N(6e15)-2e15, (change+(r.Int64N(120)-60)*1800)*1e6, (1704067200+(r.Int64N(800)-400)*86400)*1e6)
		return time.UnixMicro(micros).UTC().Format(pick(r, layouts...))
	}
}

func init() {
	drawTimes()
	drawTimeTexts()
	drawTimeFormats()
	own("year", "quarter", "month", "week", "day", "hour", "minute", "second", "date_diff", "time_bucket", "from_unixtime")
	excuse("it reads the clock", "now", "current_timestamp", "current_date", "current_time", "localtime", "localtimestamp",
		"clock_timestamp", "statement_timestamp", "transaction_timestamp")
}

func drawTimes() {
	values["timestamp"] = either(values["timestamp"], moments("2006-01-02 15:04:05.999999"))
	values["timestamptz"] = either(values["timestamptz"], moments("2006-01-02 15:04:05.999999+00"))
	values["interval"] = either(values["interval"], inOrder(between(-30, 30), oneOf(" months "), between(-45, 45), oneOf(" days "),
		digits(6, 6), oneOf(" seconds")), oneOf("1 hour", "-1 day", "1 week", "24 hours", "-1 month", "30 days"))
	values["zone"] = word("UTC Europe/Berlin America/New_York Asia/Kolkata Australia/Lord_Howe America/Sao_Paulo Pacific/Apia " +
		"europe/london Asia/Kathmandu UTC+3 -08:00 CET")
	values["anyzone"] = either(values["zone"], word("EST pdt CEST MSK SGT ART VET Z +5 Etc/GMT-2 Nowhere/Land"))
	values["unit"] = word("microseconds milliseconds second minute hour day week month quarter year decade century millennium " +
		"Days mon hrs fortnight")
	values["field"] = either(values["unit"], word("dow isodow doy isoyear epoch julian timezone timezone_hour timezone_minute"))
	values["datefield"] = word("day week month quarter year decade century millennium dow isodow doy isoyear epoch julian")

	template("extract", "extract({field:raw} FROM {timestamp})", "extract({datefield:raw} FROM {date})",
		"extract({field:raw} FROM {time})", "extract({field:raw} FROM {interval})",
		"SET TIME ZONE {zone}; SELECT extract({field:raw} FROM {timestamptz})")
	argument("date_part", 0, values["field"])
	argument("date_trunc", 0, values["unit"])
	argument("date_trunc", 2, values["anyzone"])
	template("timezone", "{timestamptz} AT TIME ZONE {anyzone}", "{timestamp} AT TIME ZONE {anyzone}",
		"{timestamptz} AT TIME ZONE interval '-05:30'", "SET TIME ZONE {zone}; SELECT {date} AT TIME ZONE {anyzone}")
	template("age", "age({timestamp}, {timestamp})", "SET TIME ZONE {zone}; SELECT age({timestamptz}, {timestamptz}), age({date}, {date})")
	template("overlaps", "({timestamp}, {timestamp}) OVERLAPS ({timestamp}, {timestamp})", "({time}, {time}) OVERLAPS ({time}, {interval})",
		"({date}, {interval}) OVERLAPS ({timestamptz}, {date})")
	for i, g := range []generator{between(-5, 2100), between(0, 13), between(0, 31), between(0, 24), between(0, 60), digits(2, 7)} {
		argument("make_timestamp", i, g)
		argument("make_timestamptz", i, g)
		argument("make_interval", i, between(-500, 500))
		argument(map[bool]string{true: "make_date", false: "make_time"}[i < 3], i%3, g)
	}
	argument("make_timestamptz", 6, either(values["zone"], word("EST +5 5 Nowhere/Land")))
	argument("make_interval", 6, digits(5, 7))
	var inZones []string
	for _, call := range []string{
		"{timestamptz} + {interval}, {timestamptz} - {interval}, {timestamptz} - {timestamp}, {date} < {timestamptz}",
		"{timestamptz}::date, {timestamptz}::time, {timestamptz}::timestamp, {timestamptz}::text",
		"{timestamp}::timestamptz, {date}::timestamptz, {timestamptz}::timestamptz(2)",
		"date_trunc({unit}, {timestamptz}), date_trunc({unit}, {date})",
		"* FROM generate_series('2024-03-29'::date, '2024-04-02', '1 day')",
	} {
		inZones = append(inZones, "SET TIME ZONE {zone}; SELECT "+call)
	}
	template("time-zones", inZones...)
}

func drawTimeTexts() {
	day := moments("2006-01-02", "20060102", "060102", "1/2/2006", "01-02-06", "2006/1/2", "Jan 2, 2006", "2 January 2006",
		"2006-Jan-02", "02-Jan-06", "Mon Jan 2 2006", "2006.002", "2006.01.02", "2/1/2006")
	clock := moments("15:04", "15:04:05", "15:04:05.999999", "3:04 PM", "3:04:05pm", "150405", "1504")
	zone := oneOf("", "", "Z", "+02", " -0530", "+05:45", " UTC", " PST", " Europe/Berlin", " america/new_york", " GMT+2", " BC", "+16")
	values["stamptext"] = either(day, inOrder(day, oneOf(" "), clock, zone), inOrder(moments("2006-01-02T", "20060102T"), clock, zone),
		moments(time.UnixDate, time.RFC1123Z, time.RFC3339Nano),
		oneOf("epoch", "infinity", "-infinity", "J2451187", "2024-02-30", "2024-13-01", "2024-01-31 24:00", "", "soon",
			"2024-01-31 23:59:60", "2024-01-31 25:00", "10:00", "2024-01", "12345-01-01", "0044-03-15 BC", "2024-01-31 allballs"))
	values["clocktext"] = either(clock, inOrder(clock, oneOf("+02", " PST", "Z")), moments("2006-01-02 15:04:05", "T150405"),
		oneOf("allballs", "25:00", "10:61", "12:00 AM", "13:00 PM", "noon", "2024-01-31"))
	part := inOrder(either(between(-40, 400), digits(2, 3)), oneOf(" ", " ", ""),
		word("years year y mons month weeks w days d hours h hr minutes m min seconds s ms us decades"))
	values["intervaltext"] = either(joined(4, oneOf(" "), part), inOrder(oneOf("", "@ "), part, oneOf(" ago", " 04:05", " -04:05:06.5", " 3")),
		inOrder(oneOf("P"), oneOf("", "1Y", "-1.5Y"), oneOf("", "2M", "0.5M"), oneOf("", "3W"), oneOf("4D", "-4.25D"), oneOf("", "T5H", "T1.5M6.789S")),
		oneOf("1-2", "-1-2 3 4:05:06", "3 4:05", "100:00:00", "1:02.5", "5", "1.5", "P0001-02-03T04:05:06", "PT36H", "1 day 1 day",
			"", "day", "1-12", "10:61", "3000000000 days", "1 fortnight", "1h30m", "-1h30m"))
	values["fields"] = oneOf("year", "month", "day", "hour", "minute", "second(1)", "year to month", "day to hour", "day to second",
		"hour to minute", "minute to second")
	values["qualified"] = oneOf("1", "-2.5", "1-2", "3 4", "3 4:05:06.78", "4:05", "1 year 2 months 3 days 04:05:06.789")
	template("time-input", "SET TIME ZONE {zone}; SELECT {stamptext}::timestamptz", "{stamptext}::timestamp", "{stamptext}::date",
		"{clocktext}::time", "{intervaltext}::interval", "interval {qualified} {fields:raw}")
}

func drawTimeFormats() {
	separator := oneOf("-", " ", ":", "/", ", ", ".", `"T"`, "", ` "at" `)
	clock := "HH HH12 HH24 hh24 MI mi SS MS US FF1 FF4 SSSS AM pm A.M. "
	field := func(patterns string) generator {
		return inOrder(oneOf("", "", "", "FM"), word(patterns), oneOf("", "", "", "", "th", "TH"))
	}
	values["stampformat"] = joined(5, separator, field(clock+"YYYY yyyy YYY YY Y Y,YYY IYYY IY I BC a.d. MONTH Month month MON Mon mon "+
		"MM mm DAY Day day DY Dy DDD IDDD DD dd D ID W WW IW CC J Q RM rm TZ tz TZH TZM OF TMMonth"))
	values["intervalformat"] = joined(4, separator, field(clock+"YYYY YY MM DD DDD CC RM Day"))
	nines := func(most int) generator { return joined(most, oneOf("", "", "", "", ",", "G"), word("9 9 9 0")) }
	values["numberformat"] = either(inOrder(oneOf("", "", "FM"), oneOf("", "", "", "S", "MI", "SG", "PL", "L", "$"), nines(8),
		oneOf("", "", ".9", ".99", "D00", ".0099", ".", "V99"), oneOf("", "", "", "S", "MI", "PR", "th", "%")),
		word("9.99EEEE 9EEEE RN FMrn FM999,999,990.00 FM9999.00 990.99"))
	values["count"] = either(digits(3, 0), digits(7, 0))
	values["amount"] = either(digits(3, 3), digits(7, 2), digits(0, 3))
	template("to_char", "SET TIME ZONE {zone}; SELECT to_char({timestamptz}, {stampformat}), to_char({date}, {stampformat})",
		"to_char({timestamp}, {stampformat})", "to_char({interval}, {intervalformat})", "to_char({time}, {intervalformat})",
		"to_char({amount:raw}, {numberformat})", "to_char({amount}::numeric, {numberformat})", "to_char({count:raw}, {numberformat})",
		"to_char({amount}::float8, {numberformat})", "to_char({amount}::float4, {numberformat})")

	pairs := [][2]string{
		{"2006-01-02 15:04:05", "YYYY-MM-DD HH24:MI:SS"}, {"02.01.2006", "DD.MM.YYYY"}, {"20060102150405", "YYYYMMDDHH24MISS"},
		{"Jan 2, 06", "Mon DD, YY"}, {"Monday 2 January 2006", "Day DD Month YYYY"}, {"1/2/2006 3:04 PM", "mm/dd/yyyy hh:mi am"},
		{"2006-01-02T15:04:05.999999", `YYYY-MM-DD"T"HH24:MI:SS.US`}, {"2006-01-02 15:04:05.999", "YYYY-MM-DD HH24:MI:SS.MS"},
		{"2006-002", "YYYY-DDD"}, {"2006-02-1", "IYYY-IW-ID"}, {"2006 02", "YYYY WW"}, {"2006-01-02 15 -09:00", "YYYY-MM-DD HH24 TZH:TZM"},
		{"2006  01", "FXYYYY MM"}, {" 2006 / 1", "YYYY-MM"}, {"15:04:05.999999", "HH24:MI:SS.FF2"}, {"02nd 06 21 BC", "DDth YY CC BC"},
	}
	values["formatted"] = func(r *rand.Rand) string {
		p := pick(r, pairs...)
		return quoted(moments(p[0])(r)) + ", " + quoted(pick(r, p[1], p[1], p[1], pick(r, pairs...)[1]))
	}
	values["seconds"] = either(digits(10, 7), word("Infinity NaN 1e20"))
	template("to_timestamp", "SET TIME ZONE {zone}; SELECT to_timestamp({formatted:raw})", "to_timestamp({seconds}::float8)")
	template("to_date", "to_date({formatted:raw})")
	values["numbertext"] = either(values["amount"], oneOf("12,454.8-", "$1,234.56", "<12>", " 42nd", "+5", "1 234", "", "x"))
	template("to_number", "to_number({numbertext}, {numberformat})")
}
