package main

import (
	"encoding/json"
	"fmt"
	"os"
	"time"
)

// history is a complete run and its repetitions. It is saved after each test, so an interrupted run can be continued.
type history struct {
	Runs []*runRecord
	// By SUITE/NAME, oldest first.
	Attempts map[string][]attempt
}

// runRecord describes one call of this program.
type runRecord struct {
	Build       string
	Jobs, Tests int
	Took        time.Duration
}

// attempt is the result of one execution of a test.
type attempt struct {
	// An index of history.Runs.
	Run     int
	Outcome outcome
	Note    string
	// The subtests that were left out, in the syntax of -test.skip.
	Skip string
}

func readHistory(path string) (*history, error) {
	var h history
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	if err != nil || h.Attempts == nil {
		return nil, fmt.Errorf("cannot read an earlier run from %s (%v): run without -repeat first", path, err)
	}
	for id, attempts := range h.Attempts {
		for _, attempt := range attempts {
			if attempt.Run < 0 || attempt.Run >= len(h.Runs) {
				return nil, fmt.Errorf("%s: %s names an unknown run: run without -repeat", path, id)
			}
		}
	}
	return &h, nil
}

func (h *history) save(path string) error {
	text, err := json.MarshalIndent(h, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// result returns the last attempt of a test, unless its exceptions have changed since.
func (h *history) result(t *test) attempt {
	if t.isExcepted() {
		return attempt{Outcome: excepted}
	}
	attempts := h.Attempts[t.id()]
	if len(attempts) == 0 || attempts[len(attempts)-1].Skip != t.skipPattern() {
		return attempt{Outcome: notRun}
	}
	return attempts[len(attempts)-1]
}

// unfinished returns the tests that have failed or have no result.
func (h *history) unfinished(tests []*test) (found []*test) {
	for _, test := range tests {
		if outcome := h.result(test).Outcome; outcome == failed || outcome == timedOut || outcome == notRun {
			found = append(found, test)
		}
	}
	return found
}
