package eval

import (
	"strconv"

	"github.com/nodedb/nodedb/query/postgres/settings"
)

func init() {
	for suffix, shared := range map[string]bool{"": false, "_shared": true} {
		for infix, transaction := range map[string]bool{"": false, "xact_": true} {
			l := settings.AdvisoryLock{Shared: shared, Transaction: transaction}
			defineAdvisory("pg_advisory_"+infix+"lock"+suffix, l, lockAdvisory)
			l.Try = true
			defineAdvisory("pg_try_advisory_"+infix+"lock"+suffix, l, lockAdvisory)
		}
		defineAdvisory("pg_advisory_unlock"+suffix, settings.AdvisoryLock{Shared: shared, Try: true}, unlockAdvisory)
	}
	define("pg_advisory_unlock_all", func(out *Vector, _ []*Vector) {
		if b := out.maker.Backend; b != nil { // pools call it on every port
			b.Unlock(nil)
		}
	}, Void)
}

// defineAdvisory defines a function for both forms of a key. It returns a boolean if it doesn't wait.
func defineAdvisory(name string, l settings.AdvisoryLock, do func(*Run, settings.Backend, settings.AdvisoryLock) bool) {
	run := func(out *Vector, args []*Vector) {
		b := out.maker.backend(name)
		strict(out, args, func(i int) {
			keyed := l
			if keyed.Key = strconv.FormatInt(args[0].I[i], 10); len(args) > 1 {
				keyed.Key += ", " + strconv.FormatInt(args[1].I[i], 10)
			}
			if done := do(out.maker, b, keyed); l.Try {
				out.I[i] = Truth(done)
			}
		})
	}
	result := Void
	if l.Try {
		result = boolean
	}
	define(name, run, result, bigint)
	define(name, run, result, bigint, bigint)
}

func lockAdvisory(x *Run, b settings.Backend, l settings.AdvisoryLock) (locked bool) {
	x.wait(func() { locked = Must(b.Lock(x.Ctx, l)) })
	return locked
}

func unlockAdvisory(_ *Run, b settings.Backend, l settings.AdvisoryLock) bool { return b.Unlock(&l) }
