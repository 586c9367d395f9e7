package integration

import (
	"strings"
	"testing"
)

const createPlain = "CREATE TABLE p (k int PRIMARY KEY, v int, w int NOT NULL) WITH (transactional_mode = off)"

func TestTransactionAltersPlainTableSeveralTimes(t *testing.T) {
	db := startDatabase(t)
	for _, migration := range []string{
		"ALTER TABLE p ADD x int NOT NULL DEFAULT 1",
		"ALTER TABLE p ADD x int; ALTER TABLE p ADD y int DEFAULT 2",
		"ALTER TABLE p ALTER v SET NOT NULL; ALTER TABLE p ALTER w SET NOT NULL",
		"ALTER TABLE p ALTER w SET NOT NULL; CREATE INDEX ON p (v)",
		"ALTER TABLE p ADD IF NOT EXISTS w int DEFAULT 1; ALTER TABLE p ADD x int DEFAULT 2",
	} {
		for _, text := range []string{createPlain, "INSERT INTO p VALUES (1, 1, 1)", "BEGIN", migration, "COMMIT", "DROP TABLE p"} {
			if err := db.Exec(t.Context(), text).Close(); err != nil {
				t.Errorf("%s: at %s: %v", migration, text, err)
			}
		}
	}
}

func TestFailedAlterIsUndoneAfterItsOwnSwitchOfMode(t *testing.T) {
	db := startDatabase(t, createPlain, "INSERT INTO p VALUES (1, NULL, 1)")
	const alter = "ALTER TABLE p ADD x int DEFAULT 1, SET (transactional_mode = 'mixed_reads'), ALTER v SET NOT NULL"
	if err := db.Exec(t.Context(), alter).Close(); err == nil || !strings.Contains(err.Error(), "23502") {
		t.Errorf("got %v, want only a violation of NOT NULL", err)
	}
	if err := db.Exec(t.Context(), "ALTER TABLE p ADD x int").Close(); err != nil {
		t.Error(err)
	}
}
