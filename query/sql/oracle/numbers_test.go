package oracle

func init() {
	own("any_value", "approx_count_distinct", "approx_distinct", "arg_max", "arg_min", "contains", "date_diff", "day",
		"ends_with", "from_unixtime", "group_concat", "hour", "ifnull", "log2", "max_by", "median", "min_by", "minute",
		"month", "quantile_cont", "quantile_disc", "quarter", "regexp_extract", "second", "time_bucket",
		"ts_change_count", "week", "year")
	excuse("the result is random", "random", "gen_random_uuid")
	excuse("the result depends on the time or the session", "now", "current_*")
	excuse("the result describes the server", "version", "pg_*", "format_type")
	approximate("sin", "cos", "tan", "cot", "asin", "acos", "atan", "atan2", "sinh", "cosh", "tanh", "asinh", "acosh",
		"atanh", "sind", "cosd", "tand", "cotd", "asind", "acosd", "atand", "atan2d", "exp", "ln", "log", "log10", "cbrt",
		"power", "pow", "^", "||/")

	fractions := oneOf("0", "0.1", "0.25", "0.5", "0.9", "1", "1.5")
	argument("percentile_cont(float8,float8)", 0, fractions)
	argument("percentile_cont(float8,interval)", 0, fractions)
	argument("percentile_disc(float8,anyelement)", 0, fractions)
	argument("string_agg(text,text)", 1, oneOf(",", "", " - "))
	argument("ntile", 0, between(0, 4))
	argument("round", 1, between(-5, 25))
	argument("trunc", 1, between(-5, 25))
	for _, name := range []string{"coalesce", "least", "greatest", "nullif"} {
		template(name, name+"({int4}, {int8})", name+"({numeric}, {int4})", name+"({float8}, {numeric})",
			name+"({text}, {text})", name+"({date}, {date})", name+"({int2}, {int2})")
	}
	template("trim", "trim({text})", "trim(BOTH {text} FROM {text})", "trim(LEADING {text} FROM {text})")
	template("generate_series", "SELECT * FROM generate_series({small:raw}, {small:raw})",
		"SELECT * FROM generate_series({small:raw}, {small:raw}::int8, {small:raw})")
	values["small"] = smallIntegers
}
