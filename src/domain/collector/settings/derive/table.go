// Formats shapes as `SettingsTable` of src/foundation/api-types/settings.rs, with sorted keys and short lines.

package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The width up to which a map stays on one line.
const lineWidth = 120

// table holds JSON texts by their key.
type table struct {
	release    string
	components map[string]map[string]string
	types      map[string]string
	unchecked  map[string]bool
}

func newTable(release string) *table {
	return &table{release, map[string]map[string]string{}, map[string]string{}, map[string]bool{}}
}

func (t *table) addComponent(section, name string, settings *shape) {
	if t.components[section] == nil {
		t.components[section] = map[string]string{}
	}
	t.components[section][name] = strconv.Quote(t.addType(settings))
}

// addType returns the name that the shape has in the table. Different shapes of one name are numbered.
func (t *table) addType(s *shape) string {
	name, text := s.kind, fmt.Sprintf(`{"kind": %q`, s.kind)
	switch {
	case s.of != nil:
		of := t.addType(s.of)
		name, text = s.kind+" of "+of, text+fmt.Sprintf(`, "of": %q`, of)
	case len(s.values) > 0:
		name = strings.Join(s.values, "|")
		text += `, "values": ` + strings.ReplaceAll(fmt.Sprintf("%q", s.values), `" "`, `", "`)
	case s.settings != nil:
		settings := map[string]string{}
		for _, key := range slices.Sorted(maps.Keys(s.settings)) {
			settings[key] = strconv.Quote(t.addType(s.settings[key]))
		}
		name, text = s.name, text+`, "settings": `+formatMap(settings, "    ")
	}
	text += "}"
	unique := name
	for number := 2; t.types[unique] != "" && t.types[unique] != text; number++ {
		unique = fmt.Sprintf("%s %d", name, number)
	}
	t.types[unique] = text
	return unique
}

func (t *table) String() string {
	sections := map[string]string{}
	for section, components := range t.components {
		sections[section] = formatMap(components, "    ")
	}
	return formatMap(map[string]string{
		"components": formatMap(sections, "  "),
		"release":    strconv.Quote(t.release),
		"types":      formatMap(t.types, "  "),
	}, "") + "\n"
}

// formatMap writes a JSON object whose closing brace, if it has a line of its own, follows `indent`.
func formatMap(texts map[string]string, indent string) string {
	var entries []string
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		entries = append(entries, fmt.Sprintf("%q: %s", key, texts[key]))
	}
	if line := "{" + strings.Join(entries, ", ") + "}"; len(line) <= lineWidth {
		return line
	}
	return "{\n  " + indent + strings.Join(entries, ",\n  "+indent) + "\n" + indent + "}"
}
