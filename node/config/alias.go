package config

import "fmt"

// Lookup finds a setting by its name or by its alias.
func Lookup(name string) (Key, bool) {
	f := Key{Name: name}.field()
	if f.Name == "" {
		return Key{}, false
	}
	return keyOf(f), true
}

// Names returns the setting's name, followed by its alias if it has one.
func (k Key) Names() []string {
	if k.Alias == "" {
		return []string{k.Name}
	}
	return []string{k.Name, k.Alias}
}

// source applies the values of one source of settings: the file, the variables or the flags.
type source struct {
	config *Config
	seen   map[string]string // the value that each name was given
}

func newSource(c *Config) source { return source{config: c, seen: map[string]string{}} }

// set is Config.Set, but fails if the source has given the setting another value under its other name.
func (s source) set(name, text string) error {
	if err := s.config.Set(name, text); err != nil {
		return err
	}
	k, _ := Lookup(name)
	if k.Alias == "" {
		return nil
	}
	s.seen[name] = s.config.Values()[name]
	value, hasName := s.seen[k.Name]
	if old, hasAlias := s.seen[k.Alias]; hasName && hasAlias && old != value {
		return fmt.Errorf("%s is %q, but its older name %s is %q; remove one of them", k.Name, value, k.Alias, old)
	}
	return nil
}
