package soak

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"
)

// output writes the files of a run, and its progress. note and say are safe for concurrent use.
type output struct {
	dir             string
	began           time.Time
	events, samples *os.File
	notes, progress *log.Logger
	chart           chart
}

func openOutput(dir string, progress io.Writer) (*output, error) {
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		return nil, fmt.Errorf("%s is not empty: choose another directory with --output", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	events, err := os.Create(filepath.Join(dir, "events.log"))
	if err != nil {
		return nil, err
	}
	samples, err := os.Create(filepath.Join(dir, "samples.jsonl"))
	if err != nil {
		return nil, errors.Join(err, events.Close())
	}
	if progress == nil {
		progress = io.Discard
	}
	return &output{dir: dir, began: time.Now(), events: events, samples: samples,
		notes: log.New(events, "", log.LstdFlags), progress: log.New(progress, "", 0)}, nil
}

// note adds a line to events.log.
func (o *output) note(format string, args ...any) { o.notes.Printf(format, args...) }

// say also shows the line as progress.
func (o *output) say(format string, args ...any) {
	o.note(format, args...)
	o.progress.Printf("%8s  %s", time.Since(o.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// record stores a sample, and draws the plots again.
func (o *output) record(s sample) error {
	o.chart.add(s)
	return errors.Join(json.NewEncoder(o.samples).Encode(s), o.replace("plots.svg", o.chart.svg()))
}

// replace writes a file so that no reader sees a part of it.
func (o *output) replace(name string, content []byte) error {
	path := filepath.Join(o.dir, name)
	if err := os.WriteFile(path+".tmp", content, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

func (o *output) close(r *Report) error {
	text, err := json.MarshalIndent(r, "", "  ")
	return errors.Join(err, o.replace("report.json", append(text, '\n')), o.events.Close(), o.samples.Close())
}
