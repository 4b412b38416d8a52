package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	testsModule  = "go.etcd.io/etcd/tests/v3"
	sampleConfig = "etcd.conf.yml.sample"
)

var suites = []string{"common", "e2e"}

// tree is the directory with the suites, the programs under test, the files that the tests read, and the logs.
type tree string

func (t tree) path(parts ...string) string {
	return filepath.Join(string(t), filepath.Join(parts...))
}

// prepareTree builds the suites, and installs binary under the names of etcd's programs.
func prepareTree(dir, binary string) (tree, error) {
	// A copy, so that a build during the run does not change the program.
	program, err := os.ReadFile(binary)
	if err != nil {
		return "", fmt.Errorf("%w: run `cargo build --release -p catena`, or set -binary", err)
	}
	if err := isolated(context.Background(), "true").Run(); err != nil {
		return "", fmt.Errorf("cannot create a namespace, which needs `unshare`, `ip`, and root or user namespaces: %w", err)
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	t := tree(dir)
	for _, dir := range []string{"bin", "logs"} {
		err = errors.Join(err, os.MkdirAll(t.path(dir), 0o755))
	}
	err = errors.Join(err, os.WriteFile(t.path("bin/catena"), program, 0o755))
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		err = errors.Join(err, link("catena", t.path("bin", name)))
	}
	if err := errors.Join(err, t.linkFilesOfEtcd()); err != nil {
		return "", err
	}
	fmt.Println("Building the suites.")
	_, err = goCommand("test", "-c", "-vet=off", "-trimpath", "-tags=e2e", "-o", dir+"/", testsModule+"/common", testsModule+"/e2e")
	return t, err
}

// describeBuild returns the version and the start of the checksum of the program under test.
func (t tree) describeBuild() (string, error) {
	program, err := os.ReadFile(t.path("bin/catena"))
	if err != nil {
		return "", err
	}
	version, err := exec.Command(t.path("bin/catena"), "--version").Output()
	if err != nil {
		return "", fmt.Errorf("cannot run the program under test: %w", err)
	}
	line, _, _ := strings.Cut(string(version), "\n")
	return fmt.Sprintf("%s, SHA-256 %.6x", line, sha256.Sum256(program)), nil
}

func (t tree) linkFilesOfEtcd() error {
	tests, err := download(testsModule)
	if err != nil {
		return err
	}
	root, err := download("go.etcd.io/etcd/v3@" + tests.Version)
	if err != nil {
		return err
	}
	return errors.Join(
		link(filepath.Join(tests.Dir, "fixtures"), t.path("fixtures")),
		link(filepath.Join(root.Dir, sampleConfig), t.path(sampleConfig)),
	)
}

// workingDir creates the directory in which a test runs, below root. The tests write into it, and find their files by the
// relative paths of etcd's repository.
func (t tree) workingDir(root, suite string) (string, error) {
	dir := filepath.Join(root, "tests", suite)
	return dir, errors.Join(
		os.MkdirAll(dir, 0o755),
		link(t.path("fixtures"), filepath.Join(root, "tests", "fixtures")),
		link(t.path(sampleConfig), filepath.Join(root, sampleConfig)),
	)
}

func (t tree) listTests() ([]*test, error) {
	var tests []*test
	for _, suite := range suites {
		names, err := exec.Command(t.path(suite+".test"), "-test.list=^Test").Output()
		if err != nil {
			return nil, fmt.Errorf("cannot list the tests of %s: %w", suite, err)
		}
		for name := range strings.FieldsSeq(string(names)) {
			tests = append(tests, &test{suite: suite, name: name})
		}
	}
	return tests, nil
}

type module struct{ Dir, Version string }

func download(name string) (found module, err error) {
	text, err := goCommand("mod", "download", "-json", name)
	if err != nil {
		return found, fmt.Errorf("%w: %s", err, text)
	}
	err = json.Unmarshal(text, &found)
	return found, err
}

func goCommand(arguments ...string) ([]byte, error) {
	command := exec.Command("go", arguments...)
	command.Stderr = os.Stderr
	return command.Output()
}

func link(target, path string) error {
	if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
		return err
	}
	return os.Symlink(target, path)
}
