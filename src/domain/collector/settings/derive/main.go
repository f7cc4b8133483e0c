// Writes the table of the settings of collector components. `make collector-settings` runs it.
//
// It downloads the Go modules of the components in sources.yaml and compiles none of them. It takes only names, types
// and allowed values. See docs/adr/2026-12-26-settings-of-components.md.
package main

import (
	"cmp"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	core    = "go.opentelemetry.io/collector"
	contrib = "github.com/open-telemetry/opentelemetry-collector-contrib"
)

// sources is the content of sources.yaml.
type sources struct {
	Core          []string
	Contrib       []string
	ContribStable []string `yaml:"contrib_stable"`
	PlainDecoders []string `yaml:"plain_decoders"`
	AlsoStrings   []string `yaml:"also_strings"`
	Values        map[string][]string
}

// metadata is the part of a component's metadata.yaml that names it.
type metadata struct {
	Type           string
	DeprecatedType string `yaml:"deprecated_type"`
	Status         struct{ Class string }
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: derive CORE_VERSION CONTRIB_VERSION CONTRIB_STABLE_VERSION OUTPUT")
	}
	coreVersion, contribVersion, stableVersion, output := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	var input sources
	readYAML("sources.yaml", &input)
	result := newTable(release(coreVersion))
	for _, entry := range input.Core {
		addComponent(result, &input, core, entry, coreVersion)
	}
	for _, entry := range input.Contrib {
		addComponent(result, &input, contrib, entry, contribVersion)
	}
	for _, entry := range input.ContribStable {
		addComponent(result, &input, contrib, entry, stableVersion)
	}
	log.Print("these types decode themselves and stay unchecked: ", slices.Sorted(maps.Keys(result.unchecked)))
	if err := os.WriteFile(output, []byte(result.String()), 0o644); err != nil {
		log.Fatal(err)
	}
}

// release turns a version such as v0.164.1 into 0.164.
func release(version string) string {
	return strings.TrimSuffix(strings.TrimPrefix(version, "v"), filepath.Ext(version))
}

func addComponent(result *table, input *sources, repository, entry, version string) {
	folder, typeName, _ := strings.Cut(entry, ".")
	path := repository + "/" + folder
	reader := reader{sources: input, modules: requirements(path, version), unchecked: result.unchecked}
	// The tests of every component need this module, which has the version of the collector's release.
	if release(reader.modules[core+"/component/componenttest"]) != result.release {
		log.Fatalf("%s %s is not part of release %s", folder, version, result.release)
	}
	root := reader.modules.load(path)
	settings := reader.named(root, cmp.Or(typeName, "Config"))
	if settings.kind != "object" {
		log.Fatalf("the type of %s is missing, or is not in plain_decoders", entry)
	}
	readSchemas(root, func(file *schema) { reader.refine(settings, root, file) })
	var names metadata
	readYAML(filepath.Join(root.folder, "metadata.yaml"), &names)
	for _, name := range []string{names.Type, names.DeprecatedType} {
		if name != "" {
			result.addComponent(names.Status.Class+"s", name, settings)
		}
	}
}

func readYAML(path string, into any) {
	if err := yaml.Unmarshal(must(os.ReadFile(path)), into); err != nil {
		log.Fatalf("%s: %v", path, err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
