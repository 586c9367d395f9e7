package oracle

func init() {
	own("any_value", "approx_count_distinct", "approx_distinct", "arg_max", "arg_min", "contains", "date_diff", "day",
		"ends_with", "from_unixtime", "group_concat", "hour", "ifnull", "log2", "max_by", "median", "min_by", "minute",
		"month", "quantile_cont", "quantile_disc", "quarter", "regexp_extract", "second", "time_bucket",
		"ts_change_count", "week", "year")
	own("first", "last", "rate", "increase", "locf", "interpolate", "time_bucket_gapfill")
	excuse("the result is random", "random", "gen_random_uuid", "uuid_generate_v4")
	excuse("the result depends on the schema; pgwire's transcripts compare it", "nextval", "currval", "lastval", "setval", "enum_range",
		"oidvectortypes")
	excuse("the result depends on the time or the session", "now", "current_*", "session_user", "user")
	excuse("it requires GROUP BY; the handwritten cases compare it", "grouping")
	excuse("the result describes the server", "version", "pg_backend_pid", "pg_postmaster_start_time")
	excuse("it is called for its effect", "pg_advisory_unlock_all", "pg_cancel_backend", "pg_sleep")
	excuse("it requires several sessions; pgwire's transcripts compare it", "pg_blocking_pids")
	for _, suffix := range []string{"", "_shared"} {
		excuse("it requires several sessions; pgwire's transcripts compare it", "pg_advisory_lock"+suffix, "pg_advisory_unlock"+suffix,
			"pg_advisory_xact_lock"+suffix, "pg_try_advisory_lock"+suffix, "pg_try_advisory_xact_lock"+suffix)
	}
	approximate("sin", "cos", "tan", "cot", "asin", "acos", "atan", "atan2", "sinh", "cosh", "tanh", "asinh", "acosh",
		"atanh", "sind", "cosd", "tand", "cotd", "asind", "acosd", "atand", "atan2d", "exp", "ln", "log", "log10", "cbrt",
		"power", "pow", "^", "||/")

	fractions := oneOf("0", "0.1", "0.25", "0.5", "0.9", "1", "1.5")
	argument("percentile_cont(float8,float8)", 0, fractions)
	argument("percentile_cont(float8,interval)", 0, fractions)
	argument("percentile_disc(float8,anyelement)", 0, fractions)
	manyFractions := oneOf("{}", "{0.5}", "{0.9,0.1,0.5}", "{0,NULL,1}", "{2}")
	argument("percentile_cont(_float8,float8)", 0, manyFractions)
	argument("percentile_disc(_float8,anyelement)", 0, manyFractions)
	// A separator that varies by row is refused. With a generator of its own, it is a constant.
	argument("string_agg(text,text)", 1, oneOf(",", "", " - "))
	argument("string_agg(bytea,bytea)", 1, values["bytea"])
	// The list of differences explains these: reals are added as doubles, and avg overflows only if its sum does.
	argument("sum(float4)", 0, either(between(-9999, 9999), oneOf("0.5", "-0.25", "NaN", "Infinity")))
	argument("avg(float8)", 0, either(digits(3, 3), digits(9, 9), oneOf("NaN", "Infinity", "-Infinity", "1e100")))
	argument("factorial", 0, either(between(-1, 60), oneOf("40000")))
	argument("width_bucket", 3, between(0, 20))
	argument("ntile", 0, between(0, 4))
	argument("round", 1, between(-5, 25))
	argument("trunc", 1, between(-5, 25))
	for _, name := range []string{"coalesce", "least", "greatest", "nullif"} {
		template(name, name+"({int4}, {int8})", name+"({numeric}, {int4})", name+"({float8}, {numeric})",
			name+"({text}, {text})", name+"({date}, {date})", name+"({int2}, {int2})")
	}
	template("trim", "trim({text})", "trim(BOTH {text} FROM {text})", "trim(LEADING {text} FROM {text})")
	template("generate_series", "SELECT * FROM generate_series({small:raw}, {small:raw})",
		"SELECT * FROM generate_series({small:raw}, {small:raw}::int8, {small:raw})",
		"SELECT * FROM generate_series({small:raw}, {small:raw}.5, 0.{length:raw})")
	values["spelling"] = either(values["float8"], values["int8"], values["uuid"], values["bytea"], oneOf(" 12 ", "+5", "1.", ".5",
		"1e3", "1E+2", "1e400", "1e-400", "1 2", "", "-", "t", "TRUE", "ye", "of", "o", "on", "n", "2", "inf", "1_000", `a\\b\101`,
		`\xA`, `\9`, "{A0EEBC999C0B4EF8BB6D6BB9BD380A11}"))
	values["scalar"] = oneOf("int2", "int", "bigint", "numeric", "real", "float", "boolean", "uuid", "bytea")
	values["length"] = between(1, 9)
	template("casts-spellings", "{spelling}::{scalar:raw}", "{spelling}::text::{scalar:raw}")
	template("casts-modifiers", "{numeric}::numeric({length:raw}, {small:raw})", "{int4}::decimal({length:raw})",
		"{text}::varchar({length:raw})", "{text}::char({length:raw})", "{text}::char({length:raw}) || '.'",
		"{text}::char({length:raw}) = 'a '", "{numeric}::float({length:raw})", "{int8}::float(40)")
	values["small"] = smallIntegers
}
