package config

import (
	"fmt"
	"time"
)

// NextBackup gives the first time of backup_at after another.
func (c *Config) NextBackup(after time.Time) (next time.Time, err error) {
	for _, text := range c.BackupAt {
		at, err := time.Parse("15:04", text)
		if err != nil {
			at, err = time.Parse(time.TimeOnly, text)
		}
		if err != nil {
			return next, fmt.Errorf("%w: backup_at: expected times of day in UTC, such as 03:00, got %q", ErrConfig, text)
		}
		year, month, day := after.UTC().Date()
		if at = time.Date(year, month, day, at.Hour(), at.Minute(), at.Second(), 0, time.UTC); !at.After(after) {
			at = at.AddDate(0, 0, 1)
		}
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next, nil
}

func (c *Config) validateBackup() error {
	switch {
	case c.BackupKeep < 0:
		return fmt.Errorf("%w: backup_keep: expected a number of backups, or 0 to keep all, got %d", ErrConfig, c.BackupKeep)
	case c.BackupPlace != "" && len(c.BackupAt) == 0:
		return fmt.Errorf("%w: backup_destination is set but backup_at is empty; set a time such as 03:00", ErrConfig)
	}
	_, err := c.NextBackup(time.Time{})
	return err
}
