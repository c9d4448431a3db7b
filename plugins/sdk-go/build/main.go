// Build compiles the module in the current directory with Go's own compiler, and writes the component module.wasm.
//
//	go run levada/build transform-module
//	go run levada/build stateful-module
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

func main() {
	if err := build(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func build(arguments []string) error {
	if len(arguments) != 1 || worlds[arguments[0]] == nil {
		return errors.New("expected one argument, the world: transform-module or stateful-module")
	}
	folder, err := os.MkdirTemp("", "levada-build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "core.wasm")
	// With -trimpath, a panic can tell the author's files from those of libraries. The SDK needs linkname to seed math/rand.
	compiler := exec.Command("go", "build", "-buildmode=c-shared", "-trimpath", "-ldflags=-checklinkname=0", "-o", path, ".")
	compiler.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	compiler.Stderr = os.Stderr
	if err := compiler.Run(); err != nil {
		return fmt.Errorf("go build failed: %w", err)
	}
	compiled, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	component, err := makeComponent(parseCore(compiled), worlds[arguments[0]])
	if err != nil {
		return err
	}
	return os.WriteFile("module.wasm", component, 0o666)
}
