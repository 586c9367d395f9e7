package config

import (
	"reflect"
	"slices"
	"strings"
)

const guardrailTopic = "Guardrails"

// Topic is a group of related settings, for help and documentation.
type Topic struct {
	Name string
	Keys []Key
}

// Topics returns all settings, grouped by the topic tags of Config.
func Topics() []Topic {
	var topics []Topic
	var name string
	for _, f := range fields {
		k := keyOf(f)
		if tag := f.Tag.Get("topic"); tag != "" {
			name = tag
		} else if k.Guardrail() {
			name = guardrailTopic
		}
		i := slices.IndexFunc(topics, func(t Topic) bool { return t.Name == name })
		if i < 0 {
			i, topics = len(topics), append(topics, Topic{Name: name})
		}
		topics[i].Keys = append(topics[i].Keys, k)
	}
	return topics
}

// Choices returns the values that the setting accepts, or nothing if they are not a fixed list.
func (k Key) Choices() []string { return strings.Fields(k.field().Tag.Get("one")) }

// Type names the kind of value that the setting accepts: text, list, number, size, duration or boolean.
func (k Key) Type() string {
	switch k.field().Type {
	case reflect.TypeFor[[]string]():
		return "list"
	case reflect.TypeFor[int](), reflect.TypeFor[Share]():
		return "number"
	case reflect.TypeFor[Size]():
		return "size"
	case reflect.TypeFor[Duration]():
		return "duration"
	case reflect.TypeFor[bool]():
		return "boolean"
	}
	return "text"
}
