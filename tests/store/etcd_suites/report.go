package main

import (
	"fmt"
	"strings"
	"time"
)

func (h *history) summary(tests []*test) string {
	counts := map[outcome]int{}
	repeated, rebuilt := 0, 0
	for _, test := range tests {
		result := h.result(test)
		counts[result.Outcome]++
		if attempts := h.Attempts[test.id()]; result.Outcome == passed && len(attempts) > 1 {
			repeated++
			if h.Runs[attempts[0].Run].Build != h.Runs[result.Run].Build {
				rebuilt++
			}
		}
	}
	text := fmt.Sprintf("%d tests: %d passed, %d failed, %d timed out, %d did not run, %d skipped themselves, %d are exceptions.", len(tests),
		counts[passed], counts[failed], counts[timedOut], counts[notRun], counts[skipped], counts[excepted])
	if repeated > 0 {
		text += fmt.Sprintf("\nOf the tests that passed, %d were repeated, %d of them with another build.", repeated, rebuilt)
	}
	return text
}

// report returns the text of results.md.
func (h *history) report(tests []*test) string {
	var text strings.Builder
	fmt.Fprintf(&text, "# Results of etcd's own tests\n\nWritten by `go -C tests/store/etcd_suites run .`; see [README.md](README.md).\n\n%s\n\n", h.summary(tests))
	if len(h.Runs) > 1 {
		text.WriteString("Each run after the first executed only tests that had failed or had no result (`-repeat`).\n\n")
	}
	text.WriteString("| run | build | tests | at once | time |\n|---|---|---|---|---|\n")
	for index, run := range h.Runs {
		fmt.Fprintf(&text, "| %d | %s | %d | %d | %s |\n", index+1, run.Build, run.Tests, run.Jobs, run.Took.Round(time.Second))
	}
	text.WriteString("\n| test | result | subtests | exceptions |\n|---|---|---|---|\n")
	for _, test := range tests {
		var reasons []string
		for _, exception := range test.exceptions {
			if exception.subtest != "" {
				exception.reason = "`" + exception.subtest + "`: " + exception.reason
			}
			reasons = append(reasons, exception.reason)
		}
		fmt.Fprintf(&text, "| %s | %s | %s | %s |\n", test.id(), h.outcomes(test), h.result(test).Note, strings.Join(reasons, "<br>"))
	}
	return text.String()
}

// outcomes returns the result of a test. If the first run has not decided it, all attempts follow.
func (h *history) outcomes(t *test) string {
	result := h.result(t)
	if result.Run == 0 {
		return string(result.Outcome)
	}
	var attempts []string
	for _, attempt := range h.Attempts[t.id()] {
		attempts = append(attempts, fmt.Sprintf("run %d: %s", attempt.Run+1, attempt.Outcome))
	}
	return fmt.Sprintf("%s (%s)", result.Outcome, strings.Join(attempts, ", "))
}
