// Derives shapes from the Go types into which a collector decodes its settings.

package main

import (
	"cmp"
	"go/ast"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// shape describes the values that a setting accepts. `SettingKind` in src/foundation/api-types/settings.rs explains the kinds.
type shape struct {
	kind string
	// The name and the settings of an object.
	name     string
	settings map[string]*shape
	// The items of a list, or the values of a map.
	of *shape
	// The allowed values of a string or scalar. Empty if all are allowed.
	values []string
}

// reader derives the shapes of one component. Every shape that it returns is a new one.
type reader struct {
	*sources
	modules modules
	// The types that decode themselves in a way that nobody has read.
	unchecked map[string]bool
	// The types that are being read, from the outermost.
	open []string
}

func (r *reader) named(p *goPackage, name string) *shape {
	declared, isDeclared := p.types[name]
	qualified := p.qualify(name)
	if !isDeclared || slices.Contains(r.open, p.path+"."+name) {
		return &shape{kind: "any"}
	}
	// The generated methods only note which metrics a file names.
	decoder := p.methods[name+".Unmarshal"]
	if decoder != nil && !ast.IsGenerated(decoder) && !slices.Contains(r.PlainDecoders, qualified) {
		r.unchecked[qualified] = true
		return &shape{kind: "any"}
	}
	r.open = append(r.open, p.path+"."+name)
	defer func() { r.open = r.open[:len(r.open)-1] }()
	result := &shape{kind: "scalar", values: r.Values[qualified]}
	if p.methods[name+".UnmarshalText"] == nil {
		result = r.expression(p, declared.file, declared.spec.Type)
	}
	if result.kind == "object" {
		result.name = qualified
		if slices.Contains(r.AlsoStrings, qualified) {
			result.kind = "object_or_string"
		}
	}
	readSchemas(p, func(file *schema) { r.refine(result, p, file.definition(name)) })
	return result
}

func (r *reader) expression(p *goPackage, file *ast.File, expression ast.Expr) *shape {
	switch expression := expression.(type) {
	case *ast.Ident:
		switch strings.TrimRight(expression.Name, "0123456789") {
		case "string":
			return &shape{kind: "string"}
		case "bool":
			return &shape{kind: "boolean"}
		case "int", "uint", "float":
			return &shape{kind: "number"}
		}
		return r.named(p, expression.Name)
	case *ast.SelectorExpr:
		importPath := importOf(file, baseName(expression.X))
		if importPath == "time" && expression.Sel.Name == "Duration" {
			return &shape{kind: "duration"}
		}
		if imported := r.modules.load(importPath); imported != nil {
			return r.named(imported, expression.Sel.Name)
		}
	case *ast.StarExpr:
		return r.expression(p, file, expression.X)
	case *ast.ArrayType:
		if baseName(expression.Elt) != "byte" {
			return &shape{kind: "list", of: r.expression(p, file, expression.Elt)}
		}
	case *ast.MapType:
		return &shape{kind: "map", of: r.expression(p, file, expression.Value)}
	case *ast.IndexExpr:
		if baseName(expression.X) == "Optional" {
			return optional(r.expression(p, file, expression.Index))
		}
	case *ast.StructType:
		return r.structure(p, file, expression)
	}
	return &shape{kind: "any"}
}

// optional adds the key with which a `configoptional.Optional` is switched off.
func optional(inner *shape) *shape {
	if inner.kind == "object" {
		inner.name += "?"
		inner.settings["enabled"] = &shape{kind: "boolean"}
	}
	return inner
}

func (r *reader) structure(p *goPackage, file *ast.File, structure *ast.StructType) *shape {
	result := &shape{kind: "object", name: p.qualify("struct"), settings: map[string]*shape{}}
	for _, field := range structure.Fields.List {
		var tag string
		if field.Tag != nil {
			tag = reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("mapstructure")
		}
		parts := strings.Split(tag, ",")
		key, options := parts[0], parts[1:]
		switch {
		case slices.Contains(options, "remain"):
			return &shape{kind: "any"}
		case slices.Contains(options, "squash"):
			inner := r.expression(p, file, field.Type)
			if inner.kind != "object" {
				return &shape{kind: "any"}
			}
			maps.Copy(result.settings, inner.settings)
		case key != "-":
			names := field.Names
			if names == nil {
				names = []*ast.Ident{{Name: baseName(field.Type)}}
			}
			for _, name := range names {
				if name.IsExported() {
					result.settings[cmp.Or(key, name.Name)] = r.expression(p, file, field.Type)
				}
			}
		}
	}
	return result
}
