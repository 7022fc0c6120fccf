package main

import (
	"slices"
	"sync"
	"time"
)

// report is the output of the program. tests/speed/bench/src/limits/clients.rs reads it.
type report struct {
	Requests int `json:"requests"`
	// How many requests have failed with each error.
	Errors map[string]int `json:"errors,omitempty"`
	// A crowd leaves the other fields at zero.
	LongestGapMs int64 `json:"longest_gap_ms"`
	LostLeases   int64 `json:"lost_leases"`
	// Null if no write has succeeded.
	FastestWriteMs *int64 `json:"fastest_write_ms"`
}

// tally counts the outcomes of requests. Its zero value is ready for concurrent use.
type tally struct {
	mutex    sync.Mutex
	requests int
	errors   map[string]int
}

func (t *tally) add(err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.requests++
	if err == nil {
		return
	}
	if t.errors == nil {
		t.errors = map[string]int{}
	}
	t.errors[err.Error()]++
}

func (t *tally) report() report {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return report{Requests: t.requests, Errors: t.errors}
}

// longestGap returns the longest part of the time from zero to end that contains none of the moments.
func longestGap(moments []time.Duration, end time.Duration) time.Duration {
	var longest, previous time.Duration
	for _, moment := range slices.Sorted(slices.Values(moments)) {
		moment = min(moment, end)
		longest, previous = max(longest, moment-previous), moment
	}
	return max(longest, end-previous)
}
