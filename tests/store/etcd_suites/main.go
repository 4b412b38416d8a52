// Command etcd_suites runs etcd's own test suites `common` and `e2e` with Catena as etcd, etcdctl and etcdutl.
// README.md says how to use it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

var (
	binary    = flag.String("binary", cmp.Or(os.Getenv("CATENA_BINARY"), "../../../target/release/catena"), "the program to test")
	workDir   = flag.String("work-dir", "../../../target/etcd-suites", "where the test programs and the logs are written")
	filter    = flag.String("run", "", "run only the tests whose SUITE/NAME matches this regular expression")
	timeLimit = flag.Duration("timeout", 10*time.Minute, "time limit of each test")
	jobs      = flag.Int("jobs", runtime.NumCPU(), "how many tests run at once")
	runAll    = flag.Bool("with-exceptions", false, "also run the tests in exceptions.txt")
	repeat    = flag.Bool("repeat", false, "run only the tests that failed or have no result since the last complete run, and merge the results; not with -with-exceptions")
)

// The file in the work directory from which -repeat continues.
const historyFile = "history.json"

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if flag.NArg() > 0 || *jobs < 1 || *timeLimit <= 0 || *repeat && *runAll {
		return errors.New("invalid arguments: see -help")
	}
	selected, err := regexp.Compile(*filter)
	if err != nil {
		return err
	}
	tree, err := prepareTree(*workDir, *binary)
	if err != nil {
		return err
	}
	all, err := tree.listTests()
	if err != nil {
		return err
	}
	if !*runAll {
		if err := readExceptions("exceptions.txt", all); err != nil {
			return err
		}
	}
	tests := slices.DeleteFunc(slices.Clone(all), func(t *test) bool { return !selected.MatchString(t.id()) })
	if len(tests) == 0 {
		return fmt.Errorf("no test matches %q", *filter)
	}
	history := &history{Attempts: map[string][]attempt{}}
	if *repeat {
		if history, err = readHistory(tree.path(historyFile)); err != nil {
			return err
		}
	}
	isReported := *repeat || *filter == "" && !*runAll
	err = runTests(ctx, tree, history, history.unfinished(tests), isReported)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	fmt.Printf("\n%s\nThe logs are in %s.\n", history.summary(tests), tree.path("logs"))
	if isReported {
		err = errors.Join(err, os.WriteFile("results.md", []byte(history.report(all)), 0o644))
	}
	if len(history.unfinished(tests)) > 0 {
		err = errors.Join(err, errors.New("some tests did not pass"))
	}
	return err
}

// runTests adds a run of the tests to the history. If save is set, it also writes the history to its file.
func runTests(ctx context.Context, tree tree, history *history, tests []*test, save bool) error {
	build, err := tree.describeBuild()
	if err != nil || len(tests) == 0 {
		return err
	}
	record, began := &runRecord{Build: build, Jobs: *jobs}, time.Now()
	history.Runs = append(history.Runs, record)
	slots := make(chan struct{}, *jobs)
	var running sync.WaitGroup
	var recording sync.Mutex
	for _, test := range tests {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			start := time.Now()
			result := test.run(ctx, tree, *timeLimit)
			if ctx.Err() != nil {
				return
			}
			recording.Lock()
			defer recording.Unlock()
			fmt.Printf("%-9s %4.0f s  %s  %s\n", result.Outcome, time.Since(start).Seconds(), test.id(), result.Note)
			result.Run = len(history.Runs) - 1
			history.Attempts[test.id()] = append(history.Attempts[test.id()], result)
			record.Tests++
			record.Took = time.Since(began)
			if save {
				err = history.save(tree.path(historyFile))
			}
		})
	}
	running.Wait()
	return err
}
