package config

import (
	"fmt"
	"reflect"
)

// Live reports whether a running node can change the setting: all guardrails, and those with the tag live.
func (k Key) Live() bool {
	return k.Guardrail() || k.field().Tag.Get("live") != ""
}

// Guardrail reports whether the setting is one of Guardrails.
func (k Key) Guardrail() bool {
	_, is := reflect.TypeFor[Guardrails]().FieldByName(k.field().Name)
	return is
}

// fieldsByName has the settings under their names.
var fieldsByName = func() map[string]reflect.StructField {
	byName := map[string]reflect.StructField{}
	for _, f := range fields {
		byName[f.Tag.Get("key")] = f
	}
	return byName
}()

// Lookup finds a setting by its name.
func Lookup(name string) (Key, bool) {
	f, ok := fieldsByName[name]
	if !ok {
		return Key{}, false
	}
	return keyOf(f), true
}

// field is the zero one of a name that no setting has.
func (k Key) field() reflect.StructField { return fieldsByName[k.Name] }

// Known refuses a name that no setting has, and suggests the nearest.
func Known(name string) error {
	if (Key{Name: name}).field().Name != "" {
		return nil
	}
	return fmt.Errorf("%q is not a setting%s", name, nearest(name))
}

// Changed gives a copy in which a live setting has another value.
func (c *Config) Changed(name, text string) (*Config, error) {
	if err := Known(name); err != nil {
		return nil, err
	}
	if k := (Key{Name: name}); !k.Live() {
		return nil, fmt.Errorf("changing %s needs a restart; set it in the configuration file or with --%s", name, k.Flag())
	}
	next := *c
	if err := next.Set(name, text); err != nil {
		return nil, err
	}
	return &next, next.Validate()
}
