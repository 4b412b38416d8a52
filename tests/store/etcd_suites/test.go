package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

type outcome string

const (
	passed   outcome = "passed"
	failed   outcome = "FAILED"
	timedOut outcome = "TIMED OUT"
	notRun   outcome = "NOT RUN"
	// The test has skipped itself.
	skipped  outcome = "skipped"
	excepted outcome = "exception"
)

// test is a top-level test of a suite.
type test struct {
	suite, name string
	exceptions  []exception
}

func (t *test) id() string {
	return t.suite + "/" + t.name
}

// isExcepted reports whether the whole test is an exception.
func (t *test) isExcepted() bool {
	return slices.ContainsFunc(t.exceptions, func(e exception) bool { return e.subtest == "" })
}

// skipPattern returns the subtests that are exceptions, in the syntax of -test.skip.
func (t *test) skipPattern() string {
	var skip []string
	for _, exception := range t.exceptions {
		skip = append(skip, exception.pattern(t.name))
	}
	return strings.Join(skip, "|")
}

// run runs the test without its exceptions.
func (t *test) run(ctx context.Context, tree tree, limit time.Duration) attempt {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	log, err := t.execute(ctx, tree)
	result := attempt{Outcome: failed, Note: subtestCounts(log, t.name), Skip: t.skipPattern()}
	switch {
	case ctx.Err() != nil:
		result.Outcome = timedOut
	// Not the exit code: it also reports programs that the test has told to stop, and that have not ended yet.
	case strings.Contains(log, "\n--- PASS: "+t.name+" "):
		result.Outcome = passed
	case strings.Contains(log, "\n--- SKIP: "+t.name+" "):
		result.Outcome = skipped
	case log == "" && err != nil:
		result.Note = err.Error()
	}
	return result
}

// execute returns the output of the test, which it also writes to a file.
func (t *test) execute(ctx context.Context, tree tree) (string, error) {
	// A test that is killed cannot delete its data.
	scratch, err := os.MkdirTemp("", "etcd-suites")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	log, err := os.Create(tree.path("logs", t.suite+"-"+t.name+".log"))
	if err != nil {
		return "", err
	}
	defer log.Close()
	command := isolated(ctx, tree.path(t.suite+".test"), "-bin-dir="+tree.path("bin"),
		"-test.v", "-test.run=^"+t.name+"$", "-test.skip="+t.skipPattern())
	if command.Dir, err = tree.workingDir(scratch, t.suite); err != nil {
		return "", err
	}
	command.Env = append(slices.DeleteFunc(os.Environ(), influencesTests.MatchString), "TMPDIR="+scratch)
	command.Stdout, command.Stderr = log, log
	result := command.Run()
	text, err := os.ReadFile(log.Name())
	if err != nil {
		return "", err
	}
	return string(text), result
}

var influencesTests = regexp.MustCompile(`(?i)^(ETCD\w*|CATENA_\w*|\w+_proxy)=`)

// isolated returns a command that has only its own loopback interface, because all tests use the same ports. When it
// ends or is killed, all its processes end.
func isolated(ctx context.Context, command ...string) *exec.Cmd {
	// The shell stays as process 1, which adopts orphans and ignores signals.
	arguments := []string{"--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc",
		"sh", "-c", `ip link set lo up && "$@"; exit $?`, "sh"}
	return exec.CommandContext(ctx, "unshare", append(arguments, command...)...)
}

func subtestCounts(log, name string) string {
	var counts []string
	for _, kind := range [][2]string{{"PASS", "passed"}, {"FAIL", "failed"}, {"SKIP", "skipped"}} {
		if count := strings.Count(log, "--- "+kind[0]+": "+name+"/"); count > 0 {
			counts = append(counts, fmt.Sprint(count, " ", kind[1]))
		}
	}
	return strings.Join(counts, ", ")
}
