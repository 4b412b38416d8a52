package main

import (
	"fmt"
	"strings"
)

func count(tests []*test, outcome outcome) (count int) {
	for _, test := range tests {
		if test.outcome == outcome {
			count++
		}
	}
	return count
}

func summary(tests []*test) string {
	return fmt.Sprintf("%d tests: %d passed, %d failed, %d timed out, %d skipped themselves, %d are exceptions.", len(tests),
		count(tests, passed), count(tests, failed), count(tests, timedOut), count(tests, skipped), count(tests, excepted))
}

// report returns the text of results.md.
func report(tests []*test) string {
	var text strings.Builder
	fmt.Fprintf(&text, "# Results of etcd's own tests\n\nWritten by `go -C tests/etcd_suites run .`; see [README.md](README.md).\n\n%s\n\n", summary(tests))
	text.WriteString("| test | result | subtests | exceptions |\n|---|---|---|---|\n")
	for _, test := range tests {
		var reasons []string
		for _, exception := range test.exceptions {
			if exception.subtest != "" {
				exception.reason = "`" + exception.subtest + "`: " + exception.reason
			}
			reasons = append(reasons, exception.reason)
		}
		fmt.Fprintf(&text, "| %s | %s | %s | %s |\n", test.id(), test.outcome, test.note, strings.Join(reasons, "<br>"))
	}
	return text.String()
}
