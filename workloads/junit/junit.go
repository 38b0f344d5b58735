// Package junit formats the verdict of a gate as JUnit XML, which CI systems display.
package junit

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
)

// ResultName is the name of the case that holds the verdict of the whole gate.
const ResultName = "Result"

// TestCase is one check of a gate.
type TestCase struct {
	Name, Text      string
	Failed, Skipped bool
}

type xmlSuite struct {
	XMLName  xml.Name  `xml:"testsuite"`
	Name     string    `xml:"name,attr"`
	Tests    int       `xml:"tests,attr"`
	Failures int       `xml:"failures,attr"`
	Skipped  int       `xml:"skipped,attr"`
	Cases    []xmlCase `xml:"testcase"`
}

type xmlCase struct {
	Name    string      `xml:"name,attr"`
	Class   string      `xml:"classname,attr"`
	Failure *xmlMessage `xml:"failure"`
	Skipped *xmlMessage `xml:"skipped"`
	Output  string      `xml:"system-out,omitempty"`
}

type xmlMessage struct {
	Text string `xml:"message,attr"`
}

// Format returns the result of a gate as JUnit XML: a case for its verdict, which fails unless outcome is nil, and one for
// each check. The file agrees with the exit code, so a failed check counts as skipped if the gate has passed.
func Format(name string, outcome error, checks []TestCase) []byte {
	verdict := TestCase{Name: ResultName}
	if outcome != nil {
		verdict.Failed, verdict.Text = true, outcome.Error()
	}

	cases := mergeByName(append([]TestCase{verdict}, checks...))
	suite := xmlSuite{Name: name, Tests: len(cases)}
	for _, check := range cases {
		c := xmlCase{Name: check.Name, Class: name, Output: check.Text}
		message, _, _ := strings.Cut(check.Text, "\n")
		switch {
		case check.Failed && outcome != nil:
			c.Failure = &xmlMessage{message}
			suite.Failures++
		case check.Failed, check.Skipped:
			c.Skipped = &xmlMessage{message}
			suite.Skipped++
		}
		suite.Cases = append(suite.Cases, c)
	}

	text, _ := xml.MarshalIndent(suite, "", "  ") // strings and numbers cannot fail
	return fmt.Appendf(nil, "%s%s\n", xml.Header, text)
}

// mergeByName joins the cases of one name, because a CI system would show only one of them.
func mergeByName(cases []TestCase) (list []TestCase) {
	for _, c := range cases {
		i := slices.IndexFunc(list, func(x TestCase) bool { return x.Name == c.Name })
		if i < 0 {
			list = append(list, c)
			continue
		}
		list[i].Text = strings.TrimSpace(list[i].Text + "\n" + c.Text)
		list[i].Failed = list[i].Failed || c.Failed
	}
	return list
}

// IsReport reports whether data begins like a result of Format.
func IsReport(data []byte) bool { return bytes.HasPrefix(data, []byte(xml.Header+"<testsuite ")) }
