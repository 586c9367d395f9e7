package datetime

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

func TestISOTimestampsReadAsTheirTokensDo(t *testing.T) {
	shortcuttest.Compare(t, fault.ISOTimestamps, 10_000, func(random *rand.Rand) string {
		text := fmt.Appendf(nil, "%04d-%02d-%02d %02d:%02d:%02d.%07d", random.IntN(1+random.IntN(10_000)), random.IntN(14),
			random.IntN(33), random.IntN(26), random.IntN(62), random.IntN(62), random.IntN(1e7))
		if text = text[:18+random.IntN(10)]; random.IntN(5) == 0 {
			text[random.IntN(len(text))] = "0-:. T+z"[random.IntN(8)]
		}
		parse := shortcuttest.Pick(random, ParseInstant, ParseTimestamp, ParseDate, ParseClock)
		value, err := parse(string(text), Session{Zone: time.FixedZone("", 3600)})
		return fmt.Sprintf("%q: %d, %v", text, value, err)
	})
}
