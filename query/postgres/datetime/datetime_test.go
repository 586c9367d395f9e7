package datetime

import (
	"archive/zip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// query/sql/oracle compares this package with PostgreSQL. These tests cover what that comparison does not reach.

func TestCalendarAgreesWithGo(t *testing.T) {
	for date := int64(firstDay); date < endOfTimestamps; date += 1 + abs(date)/5000 {
		at, c := time.Unix(date*86400, 0).UTC(), CivilOfDate(date)
		year, week := isoWeek(date)
		wantYear, wantWeek := at.ISOWeek()
		if c != (Civil{int64(at.Year()), int64(at.Month()), int64(at.Day()), 0}) || c.Date() != date ||
			year != int64(wantYear) || week != int64(wantWeek) {
			t.Fatalf("%s is %v, in week %d of %d", at, c, week, year)
		}
	}
}

func TestEveryRegionLoadsInLowerCase(t *testing.T) {
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	database, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Skip("this installation of Go has no list of zones:", err)
	}
	defer func() { _ = database.Close() }()
	for _, f := range database.File {
		if zone, err := LoadZone(strings.ToLower(f.Name)); err != nil || zone.String() != f.Name {
			t.Errorf("%s: %v, %v", f.Name, zone, err)
		}
	}
	for _, name := range []string{"", "Local", "localtime", "../UTC", "/etc/localtime", "zone.tab", "168", "UTC+168"} {
		if zone, err := LoadZone(name); err == nil {
			t.Errorf("%q loads as %s", name, zone)
		}
	}
}

// FuzzTexts checks that no text or template causes a panic, and that what is read is written in a form that reads the same.
func FuzzTexts(f *testing.F) {
	for _, s := range []string{"2024-01-31T10:20:30.5+05:30", "Jan 8 99 BC", "J2451187.5", "-1-2 3 4:05 ago", "P1.5Y2DT3S", "20240131 102030-08"} {
		f.Add(s, `FMYYYY-Mon-DDth "T"HH12:MI:SS.US TZH IW RM Y,YYY CC J`)
	}
	zone, err := LoadZone("Europe/Berlin")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text, format string) {
		in := Session{Zone: zone}
		template, _ := ParseTemplate(format) // one that is too long is empty
		_, _ = ParseDate(text, in)
		_, _ = ParseClock(text, in)
		_, _ = template.ScanInstant(text, zone)
		if at, err := ParseTimestamp(text, in); err == nil && IsFinite(at) {
			template.Format(at, zone)
			if again, err := ParseTimestamp(string(AppendTimestamp(nil, at)), in); again != at {
				t.Errorf("%q is written as %s: %v", text, AppendTimestamp(nil, at), err)
			}
		}
		if v, err := ParseInterval(text, Fields{}); err == nil {
			_, _ = template.FormatInterval(v)
			if again, err := ParseInterval(string(v.Append(nil)), Fields{}); again != v {
				t.Errorf("%q is written as %s: %v", text, v.Append(nil), err)
			}
		}
	})
}
