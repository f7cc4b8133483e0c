// Adds what only the schemas of a package say: allowed values, and settings that a component decodes by hand.

package main

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// schema is the part of JSON Schema that the table uses.
type schema struct {
	Ref         string             `yaml:"$ref"`
	Definitions map[string]*schema `yaml:"$defs"`
	Properties  map[string]*schema
	Items       *schema
	Enum        []string
}

var schemas = map[string]*schema{}

// readSchemas calls `use` for config.schema.yaml and config.schema.json, if the package has them.
func readSchemas(p *goPackage, use func(*schema)) {
	for _, file := range must(filepath.Glob(filepath.Join(p.folder, "config.schema.*"))) {
		if schemas[file] == nil {
			schemas[file] = &schema{}
			readYAML(file, schemas[file])
		}
		use(schemas[file])
	}
}

// isNameOf returns whether a schema's name, such as tls_config, is that of a Go type, such as TLSConfig.
func isNameOf(snakeCase, goName string) bool {
	return strings.EqualFold(strings.ReplaceAll(snakeCase, "_", ""), goName)
}

// definition returns the schema of a Go type, or nil.
func (s *schema) definition(goName string) *schema {
	for name, found := range s.Definitions {
		if isNameOf(name, goName) {
			return found
		}
	}
	return nil
}

func (r *reader) refine(target *shape, p *goPackage, described *schema) {
	if described == nil {
		return
	}
	if len(described.Enum) > 0 && (target.kind == "string" || target.kind == "scalar") {
		target.values = described.Enum
	}
	if target.kind == "list" {
		r.refine(target.of, p, described.Items)
	}
	if target.settings == nil {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(described.Properties)) {
		property := described.Properties[key]
		if target.settings[key] == nil {
			target.settings[key] = r.described(p, target.name+"."+key, property)
		}
		r.refine(target.settings[key], p, property)
	}
}

// described returns the shape of a setting that no field of a struct holds.
func (r *reader) described(p *goPackage, name string, described *schema) *shape {
	if described.Properties != nil {
		result := &shape{kind: "object", name: name, settings: map[string]*shape{}}
		for key, property := range described.Properties {
			result.settings[key] = r.described(p, name+"."+key, property)
		}
		return result
	}
	// A reference within the module has the form ./folder.name.
	if folder, isRelative := strings.CutPrefix(described.Ref, "./"); isRelative {
		folder, definition, _ := strings.Cut(folder, ".")
		referenced := r.modules.load(path.Join(p.path, folder))
		for _, goName := range slices.Sorted(maps.Keys(referenced.types)) {
			if isNameOf(definition, goName) {
				return r.named(referenced, goName)
			}
		}
	}
	return &shape{kind: "any"}
}
