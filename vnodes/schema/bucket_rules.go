package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// The rules and tags of an S3 bucket are options of its main table, so backups, renames and the audit log cover them. Each is a
// JSON array, or empty for none. They require protocol version 16, and have no effect on other tables.
const (
	OptionCORS      = "s3_cors"
	OptionLifecycle = "s3_lifecycle"
	OptionTags      = "s3_tags"
)

var bucketOptions = []string{OptionCORS, OptionLifecycle, OptionTags}

// Limits of a bucket's rules. All but the last are S3's.
const (
	maxCORSRules      = 100
	maxLifecycleRules = 1000
	maxRuleID         = 255
	maxTags           = 50
	maxTagKey         = 128 // characters
	maxTagValue       = 256
	maxRulesBytes     = 256 << 10
)

// CORSRule says what the pages of some origins may request. The names of its JSON members are stored.
type CORSRule struct {
	ID            string   `json:"id,omitempty"`
	Origins       []string `json:"origins"` // each may have one *
	Methods       []string `json:"methods"`
	Headers       []string `json:"headers,omitempty"` // likewise
	ExposeHeaders []string `json:"expose_headers,omitempty"`
	MaxAge        *int     `json:"max_age,omitempty"` // seconds
}

// LifecycleRule deletes the objects and multipart uploads that it selects. The names of its JSON members are stored.
type LifecycleRule struct {
	ID       string `json:"id"`
	Disabled bool   `json:"disabled,omitempty"`

	Prefix      string `json:"prefix,omitempty"`
	LargerThan  *int64 `json:"larger_than,omitempty"` // bytes
	SmallerThan *int64 `json:"smaller_than,omitempty"`
	// Form is how the client has written that filter, because tools compare what they read with what they wrote:
	// "rule" for a prefix in the rule itself, "prefix" for a filter with one, "and" for a conjunction, or "".
	Form string `json:"form,omitempty"`

	Days       int       `json:"days,omitempty"` // after an object was written
	Date       time.Time `json:"date,omitzero"`
	UploadDays int       `json:"upload_days,omitempty"` // after a multipart upload began
}

// BucketTag is only kept. The names of its JSON members are stored.
type BucketTag struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

func (r *CORSRule) check() error {
	if len(r.Origins) == 0 || len(r.Methods) == 0 {
		return errors.New("a rule requires an allowed origin and an allowed method")
	}
	for _, method := range r.Methods {
		if !slices.Contains([]string{"GET", "HEAD", "PUT", "POST", "DELETE"}, method) {
			return fmt.Errorf("the method %.20q is not one of GET, HEAD, PUT, POST and DELETE", method)
		}
	}
	unprintable := func(c rune) bool { return c <= ' ' || c > '~' }
	for _, text := range slices.Concat(r.Origins, r.Headers, r.ExposeHeaders) {
		if text == "" || strings.Count(text, "*") > 1 || strings.ContainsFunc(text, unprintable) {
			return fmt.Errorf("%.80q must be printable ASCII without spaces, with at most one *", text)
		}
	}
	if len(r.ID) > maxRuleID || r.MaxAge != nil && *r.MaxAge < 0 {
		return fmt.Errorf("a rule's ID may have %d bytes at most, and its maximum age must not be negative", maxRuleID)
	}
	return nil
}

func (r *LifecycleRule) check() error {
	const day, mostDays = 24 * time.Hour, 100 * 365
	sized := r.LargerThan != nil || r.SmallerThan != nil
	switch {
	case r.ID == "" || len(r.ID) > maxRuleID:
		return fmt.Errorf("a rule's ID must have 1 to %d bytes", maxRuleID)
	case r.Days < 0 || r.UploadDays < 0 || max(r.Days, r.UploadDays) > mostDays:
		return fmt.Errorf("the days of the rule %q must be from 1 to %d", r.ID, mostDays)
	case r.Days == 0 && r.Date.IsZero() && r.UploadDays == 0:
		return fmt.Errorf("the rule %q has no action", r.ID)
	case !r.Date.IsZero() && (r.Days != 0 || !r.Date.Equal(r.Date.Truncate(day))):
		return fmt.Errorf("the rule %q must expire objects either after some days, or on a date at midnight UTC", r.ID)
	case sized && r.UploadDays != 0:
		return fmt.Errorf("the rule %q cannot select multipart uploads by their size", r.ID)
	case r.LargerThan != nil && (*r.LargerThan < 0 || r.SmallerThan != nil && *r.SmallerThan <= *r.LargerThan),
		r.SmallerThan != nil && *r.SmallerThan < 1:
		return fmt.Errorf("no object has a size that the rule %q selects", r.ID)
	}
	return nil
}

// parseRules refuses unknown members, because a misspelt filter would select all objects.
func parseRules[R any](text string, most int, check func(*R) error) (rules []R, _ error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > maxRulesBytes {
		return nil, fmt.Errorf("the rules may have %d KiB at most", maxRulesBytes>>10)
	}
	in := json.NewDecoder(strings.NewReader(text))
	in.DisallowUnknownFields()
	if err := in.Decode(&rules); err != nil {
		return nil, fmt.Errorf("expected a JSON array of rules, as S3's API writes it: %w", err)
	}
	if len(rules) == 0 || len(rules) > most || strings.TrimSpace(text[in.InputOffset():]) != "" {
		return nil, fmt.Errorf("expected 1 to %d entries", most)
	}
	for i := range rules {
		if err := check(&rules[i]); err != nil {
			return nil, err
		}
	}
	return rules, nil
}

// ParseCORS reads a value of OptionCORS.
func ParseCORS(text string) ([]CORSRule, error) {
	return parseRules(text, maxCORSRules, (*CORSRule).check)
}

// ParseLifecycle reads a value of OptionLifecycle.
func ParseLifecycle(text string) ([]LifecycleRule, error) {
	seen := map[string]bool{}
	return parseRules(text, maxLifecycleRules, func(r *LifecycleRule) error {
		if seen[r.ID] {
			return fmt.Errorf("two rules have the ID %.255q", r.ID)
		}
		seen[r.ID] = true
		return r.check()
	})
}

// ParseTags reads a value of OptionTags.
func ParseTags(text string) ([]BucketTag, error) {
	seen := map[string]bool{"": true}
	return parseRules(text, maxTags, func(tag *BucketTag) error {
		if seen[tag.Key] || utf8.RuneCountInString(tag.Key) > maxTagKey || utf8.RuneCountInString(tag.Value) > maxTagValue {
			return fmt.Errorf("each tag requires a key of its own with 1 to %d characters, and a value of up to %d", maxTagKey, maxTagValue)
		}
		seen[tag.Key] = true
		return nil
	})
}

// FormatRules returns a value of one of a bucket's options.
func FormatRules[R CORSRule | LifecycleRule | BucketTag](rules []R) string {
	text, _ := json.Marshal(rules) // plain values
	return string(text)
}

// WithoutExpiry returns a value of OptionLifecycle with all rules disabled that delete objects, and reports whether
// there were such.
func WithoutExpiry(text string) (_ string, changed bool) {
	rules, _ := ParseLifecycle(text) // it was checked when it was set
	for i := range rules {
		if r := &rules[i]; !r.Disabled && (r.Days != 0 || !r.Date.IsZero()) {
			r.Disabled, changed = true, true
		}
	}
	if !changed {
		return text, false
	}
	return FormatRules(rules), true
}

func readRules[R any](parse func(string) ([]R, error)) func(name, value string) (string, error) {
	return func(name, value string) (string, error) {
		if _, err := parse(value); err != nil {
			return "", badOption("Invalid value for %s: %v", name, err)
		}
		return value, nil
	}
}
