package config

import (
	"errors"
	"testing"
	"time"
)

func TestNextBackup(t *testing.T) {
	c, at := Config{BackupAt: []string{"15:30", "3:00"}}, time.Date(2026, 12, 31, 4, 0, 0, 0, time.FixedZone("", 7200))
	for _, want := range []string{"2026-12-31 03:00:00", "2026-12-31 15:30:00", "2027-01-01 03:00:00"} {
		if at, _ = c.NextBackup(at); at.Format(time.DateTime) != want {
			t.Errorf("got %v, want %s", at, want)
		}
	}
	if _, err := Load("", nil, map[string]string{"backup_at": "nightly"}); !errors.Is(err, ErrConfig) {
		t.Errorf("got %v", err)
	}
}
