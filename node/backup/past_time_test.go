package backup

import (
	"testing"
	"time"
)

func TestRestoreReadsTheRelativeTimesOfUndoAndChangeFeeds(t *testing.T) {
	for text, ago := range map[string]time.Duration{"-2d": 48 * time.Hour, "-1h30m": 90 * time.Minute, "now": 0, "0s": 0} {
		earliest := time.Now().Add(-ago).UnixMicro()
		at, err := new(timeline).parseTime(text, nil)
		if err != nil || at < earliest || at > time.Now().Add(-ago).UnixMicro() {
			t.Errorf("--to %s is %v (%v), want %v ago", text, time.UnixMicro(at), err, ago)
		}
	}
	for _, text := range []string{"2d", "90m", "--2d", "-2w", ""} {
		_, err := new(timeline).parseTime(text, nil)
		wantError(t, err, "--to: expected a time")
	}
}
