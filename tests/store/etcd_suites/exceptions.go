package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// An exception is allowed only if the test needs one of these, or if passing it would break users of an earlier release.
var kinds = []string{"etcd's files", "Go's internals", "a part that stays out", "an earlier release"}

// exception is a test, or some of its subtests, that Catena cannot pass.
type exception struct {
	// Empty for the whole test. `*` stands for any text within one level.
	subtest string
	reason  string
}

// pattern returns the subtest in the syntax of -test.skip.
func (e exception) pattern(test string) string {
	levels := strings.Split(test+"/"+e.subtest, "/")
	for i, level := range levels {
		levels[i] = "^" + strings.ReplaceAll(regexp.QuoteMeta(level), `\*`, ".*") + "$"
	}
	return strings.Join(levels, "/")
}

// readExceptions adds the exceptions in a file to the tests that they name.
func readExceptions(path string, tests []*test) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	reason := ""
	for number, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		kind, why, _ := strings.Cut(line, ": ")
		index := slices.IndexFunc(tests, func(t *test) bool { return strings.HasPrefix(line+"/", t.id()+"/") })
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
			reason = ""
		case slices.Contains(kinds, kind) && why != "":
			reason = line
		case index >= 0 && reason != "":
			test := tests[index]
			subtest := strings.TrimPrefix(line[len(test.id()):], "/")
			test.exceptions = append(test.exceptions, exception{subtest, reason})
		default:
			return fmt.Errorf("%s:%d: expected a reason that begins with one of %q, or an existing test below a reason", path, number+1, kinds)
		}
	}
	return nil
}
