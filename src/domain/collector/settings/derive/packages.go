// Downloads modules, and parses the declarations of their packages.

package main

import (
	"encoding/json"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"log"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

// modules holds the versions of the collector's modules that one component is built with, by their path.
type modules map[string]string

// goPackage holds the declarations of a package, as they are compiled for Linux.
type goPackage struct {
	name, path, folder string
	types              map[string]declaration
	// The file of each method, by `Type.Method`.
	methods map[string]*ast.File
}

// declaration is the definition of a type, and the file whose imports it refers to.
type declaration struct {
	spec *ast.TypeSpec
	file *ast.File
}

var (
	folders  = map[string]string{}
	packages = map[string]*goPackage{}
)

// runGo runs a command of `go` that prints JSON.
func runGo(into any, arguments ...string) {
	output, err := exec.Command("go", arguments...).Output()
	if err == nil {
		err = json.Unmarshal(output, into)
	}
	if err != nil {
		log.Fatalf("go %s: %v\n%s", strings.Join(arguments, " "), err, output)
	}
}

// download returns the folder of a module.
func download(module, version string) string {
	id := module + "@" + version
	if folders[id] == "" {
		var answer struct{ Dir string }
		runGo(&answer, "mod", "download", "-json", id)
		folders[id] = answer.Dir
	}
	return folders[id]
}

func requirements(module, version string) modules {
	var manifest struct {
		Require []struct{ Path, Version string }
	}
	runGo(&manifest, "mod", "edit", "-json", filepath.Join(download(module, version), "go.mod"))
	found := modules{module: version}
	for _, required := range manifest.Require {
		if strings.HasPrefix(required.Path, core) || strings.HasPrefix(required.Path, contrib) {
			found[required.Path] = required.Version
		}
	}
	return found
}

// load returns nil for a package that is not part of the collector.
func (versions modules) load(importPath string) *goPackage {
	for module := importPath; module != "."; module = path.Dir(module) {
		if version, ok := versions[module]; ok {
			folder := download(module, version) + strings.TrimPrefix(importPath, module)
			if packages[folder] == nil {
				packages[folder] = parsePackage(importPath, folder)
			}
			return packages[folder]
		}
	}
	return nil
}

func parsePackage(importPath, folder string) *goPackage {
	context := build.Default
	context.GOOS, context.GOARCH = "linux", "amd64"
	listing := must(context.ImportDir(folder, 0))
	parsed := &goPackage{listing.Name, importPath, folder, map[string]declaration{}, map[string]*ast.File{}}
	for _, name := range listing.GoFiles {
		file := must(parser.ParseFile(token.NewFileSet(), filepath.Join(folder, name), nil, parser.ParseComments))
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.TypeSpec:
				parsed.types[node.Name.Name] = declaration{node, file}
			case *ast.FuncDecl:
				if node.Recv != nil {
					parsed.methods[baseName(node.Recv.List[0].Type)+"."+node.Name.Name] = file
				}
				return false
			}
			return true
		})
	}
	return parsed
}

// baseName returns the name of a type without its package, pointer and parameters.
func baseName(expression ast.Expr) string {
	switch expression := expression.(type) {
	case *ast.Ident:
		return expression.Name
	case *ast.StarExpr:
		return baseName(expression.X)
	case *ast.IndexExpr:
		return baseName(expression.X)
	case *ast.SelectorExpr:
		return expression.Sel.Name
	}
	return ""
}

// importOf returns the path of the package that a file calls `name`, or "" if its path ends in another name.
func importOf(file *ast.File, name string) string {
	for _, spec := range file.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		if spec.Name != nil && spec.Name.Name == name || spec.Name == nil && path.Base(importPath) == name {
			return importPath
		}
	}
	return ""
}

// qualify returns a name for a type that is short and tells the internal packages of components apart.
func (p *goPackage) qualify(name string) string {
	parts := strings.Split(p.path, "/")
	if last := len(parts) - 1; parts[last-1] == "internal" && parts[last-2] != path.Base(contrib) {
		return parts[last-2] + "/" + p.name + "." + name
	}
	if p.name == "internal" {
		return parts[len(parts)-2] + "/internal." + name
	}
	return p.name + "." + name
}
