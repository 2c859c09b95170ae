package main

import "testing"

func TestLockHistory(t *testing.T) {
	const first = "c3-0000000001"
	const second = "c0-0000000002"
	cases := []struct {
		name    string
		writes  []holderWrite
		isValid bool
	}{
		{"successive holders", []holderWrite{{1, first}, {2, first}, {4, second}}, true},
		{"a late response", []holderWrite{{1, first}, {3, second}, {2, first}}, true},
		{"a holder writes after its successor", []holderWrite{{1, first}, {2, second}, {3, first}}, false},
		{"a late response reveals two holders", []holderWrite{{1, first}, {3, first}, {2, second}}, false},
		{"a repeated sequence number", []holderWrite{{1, first}, {2, "c1-0000000001"}}, false},
		{"a repeated version", []holderWrite{{1, first}, {1, second}}, false},
	}
	for _, c := range cases {
		history := &lockHistory{}
		isValid := true
		for _, write := range c.writes {
			isValid = isValid && history.record(write) == nil
		}
		if isValid != c.isValid {
			t.Errorf("%s: accepted is %v", c.name, isValid)
		}
	}
}
