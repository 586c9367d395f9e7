package eval

import (
	"context"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has the functions that read or change the state of a connection while its statement runs.

// HasEffects reports whether a function must be called once for each row, also with constant arguments.
func HasEffects(name string) bool {
	return name == "set_config" || name == "pg_cancel_backend" || name == "pg_sleep" || strings.Contains(name, "_advisory_") ||
		name == "nextval" || name == "setval" || name == "currval" || name == "lastval"
}

func init() {
	define("current_setting", currentSetting, text, text)
	define("current_setting", currentSetting, text, text, boolean)
	define("set_config", setConfig, text, text, text, boolean)
	define("pg_cancel_backend", cancelBackend, boolean, bigint)
	define("pg_sleep", sleep, Void, double)
}

// Void is the type of functions without a result. Its value is the empty string.
var Void = SQLType("void", types.VarcharType)

// backend returns the statement's connection. On a replica it fails, and the coordinator then runs the task itself.
func (x *Run) backend(function string) settings.Backend {
	if x.Backend == nil {
		FailAs(sqlstate.FeatureNotSupported, "%s is available only on the PostgreSQL port", function)
	}
	return x.Backend
}

func currentSetting(out *Vector, args []*Vector) {
	session := out.maker.Session
	if out.maker.Backend != nil {
		session = out.maker.Backend.Settings()
	}
	strict(out, args, func(i int) {
		value, ok := session.Get(args[0].S[i])
		if missingOK := len(args) > 1 && args[1].I[i] != 0; !ok && !missingOK {
			Fail(settings.Unknown(args[0].S[i]))
		}
		out.S[i], out.Null[i] = value, !ok
	})
}

func setConfig(out *Vector, args []*Vector) {
	b := out.maker.backend("set_config")
	for i := range out.S {
		if args[0].Null[i] {
			FailAs(sqlstate.NullValueNotAllowed, "set_config requires the name of a setting")
		}
		value := &args[1].S[i]
		if args[1].Null[i] {
			value = nil
		}
		out.maker.Checkpoint()
		out.S[i] = Must(b.Set(args[0].S[i], value, !args[2].Null[i] && args[2].I[i] != 0))
		out.maker.Reserve(len(out.S[i]))
	}
}

func cancelBackend(out *Vector, args []*Vector) {
	b := out.maker.backend("pg_cancel_backend")
	strict(out, args, func(i int) {
		pid := args[0].I[i]
		out.I[i] = Truth(int64(int32(pid)) == pid && Must(b.Cancel(int32(pid))))
	})
}

func sleep(out *Vector, args []*Vector) {
	const longest = 1e9 // seconds that fit a time.Duration; the query's timeout comes first
	x, seconds := out.maker, valuesOf[float64](args[0])
	strict(out, args, func(i int) {
		if !(seconds[i] > 0) {
			return
		}
		x.wait(func() {
			select {
			case <-time.After(time.Duration(min(seconds[i], longest) * float64(time.Second))):
			case <-x.Ctx.Done():
			}
		})
		Check(context.Cause(x.Ctx))
	})
}
