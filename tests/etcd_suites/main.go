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
	"sync"
	"syscall"
	"time"
)

var (
	binary    = flag.String("binary", cmp.Or(os.Getenv("CATENA_BINARY"), "../../target/release/catena"), "the program to test")
	workDir   = flag.String("work-dir", "../../target/etcd-suites", "where the test programs and the logs are written")
	filter    = flag.String("run", "", "run only the tests whose SUITE/NAME matches this regular expression")
	timeLimit = flag.Duration("timeout", 10*time.Minute, "time limit of each test")
	jobs      = flag.Int("jobs", runtime.NumCPU(), "how many tests run at once")
	runAll    = flag.Bool("with-exceptions", false, "also run the tests in exceptions.txt")
)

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
	if flag.NArg() > 0 || *jobs < 1 || *timeLimit <= 0 {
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
	if err := readExceptions("exceptions.txt", all); err != nil {
		return err
	}
	var tests []*test
	for _, test := range all {
		if *runAll {
			test.exceptions = nil
		}
		if selected.MatchString(test.id()) {
			tests = append(tests, test)
		}
	}
	if len(tests) == 0 {
		return fmt.Errorf("no test matches %q", *filter)
	}
	runTests(ctx, tree, tests)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	fmt.Printf("\n%s\nThe logs are in %s.\n", summary(tests), tree.path("logs"))
	if *filter == "" && !*runAll {
		if err := os.WriteFile("results.md", []byte(report(tests)), 0o644); err != nil {
			return err
		}
	}
	if count(tests, failed)+count(tests, timedOut) > 0 {
		return errors.New("some tests did not pass")
	}
	return nil
}

func runTests(ctx context.Context, tree tree, tests []*test) {
	slots := make(chan struct{}, *jobs)
	var running sync.WaitGroup
	for _, test := range tests {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		running.Go(func() {
			start := time.Now()
			test.run(ctx, tree, *timeLimit)
			fmt.Printf("%-9s %4.0f s  %s  %s\n", test.outcome, time.Since(start).Seconds(), test.id(), test.note)
			<-slots
		})
	}
	running.Wait()
}
