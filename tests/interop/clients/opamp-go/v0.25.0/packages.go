// The store for packages, whose interface differs between the versions of the library.
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/open-telemetry/opamp-go/client/types"
	"github.com/open-telemetry/opamp-go/protobufs"
)

func init() {
	if os.Getenv("PLATFORM") != "" {
		store = &packages{states: map[string]types.PackageState{}, files: map[string][]byte{}}
	}
}

// packages is the store of the library's syncer, which calls it under a lock.
type packages struct {
	hash     []byte
	states   map[string]types.PackageState
	files    map[string][]byte
	statuses *protobufs.PackageStatuses
}

func (p *packages) AllPackagesHash() ([]byte, error)            { return p.hash, nil }
func (p *packages) Packages() ([]string, error)                 { return slices.Collect(maps.Keys(p.states)), nil }
func (p *packages) FileContentHash(name string) ([]byte, error) { return p.files[name], nil }

func (p *packages) PackageState(name string) (types.PackageState, error) { return p.states[name], nil }

func (p *packages) LastReportedStatuses() (*protobufs.PackageStatuses, error) { return p.statuses, nil }

func (p *packages) SetAllPackagesHash(hash []byte) error {
	p.hash = hash
	return nil
}

func (p *packages) SetPackageState(name string, state types.PackageState) error {
	p.states[name] = state
	return nil
}

func (p *packages) CreatePackage(name string, kind protobufs.PackageType) error {
	return p.SetPackageState(name, types.PackageState{Exists: true, Type: kind})
}

func (p *packages) UpdateContent(_ context.Context, name, _ string, data io.Reader, hash, _ []byte) error {
	digest := sha256.New()
	if _, err := io.Copy(digest, data); err != nil {
		return err
	}
	if !slices.Equal(digest.Sum(nil), hash) {
		return fmt.Errorf("the file has another hash")
	}
	p.files[name] = hash
	say("stored", name)
	return nil
}

func (p *packages) DeletePackage(name string) error {
	delete(p.states, name)
	delete(p.files, name)
	say("deleted", name)
	return nil
}

func (p *packages) SetLastReportedStatuses(statuses *protobufs.PackageStatuses) error {
	p.statuses = statuses
	return nil
}
