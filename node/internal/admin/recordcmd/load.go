package recordcmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"headroom/node/client"
	"headroom/node/internal/daemon"
	"headroom/node/status"
	"headroom/workloads/command"
	"headroom/workloads/text"
)

// maxDocumentBytes bounds the JSON of one record. A list of 8 MiB takes up to 80 MiB, and more
// when it is indented.
const maxDocumentBytes = 256 << 20

// putFromFile writes the records of a file. It stops at the first one that fails.
func (p *putFlags) putFromFile(ctx context.Context, c *command.Invocation, opts []client.Option) error {
	in := os.Stdin
	if p.inputPath != text.Stdin {
		file, err := os.Open(p.inputPath)
		if err != nil {
			return command.Usage(err)
		}
		defer file.Close()
		in = file
	}

	db, err := p.Client(ctx, p.namespace)
	if err != nil {
		return err
	}
	defer db.Close()

	var split objectSplitter
	objects := text.NewLineScanner(in) // text.NewLineScanner detects the input's encoding
	objects.Buffer(nil, maxDocumentBytes)
	objects.Split(split.next)

	written, expired := 0, 0
	for err == nil && objects.Scan() {
		var wrote bool
		wrote, err = p.putDocument(ctx, db, objects.Bytes(), opts)
		if wrote {
			written++
		} else if err == nil {
			expired++
		}
	}
	p.warnOfUnusedDefaultTTL(c.Err)

	if err == nil {
		err = objects.Err()
		if errors.Is(err, bufio.ErrTooLong) {
			err = fmt.Errorf("the record has more than %d MiB of JSON", maxDocumentBytes>>20)
		} else if err == nil && split.inArray {
			err = fmt.Errorf("the array is not closed: %w", io.ErrUnexpectedEOF)
		}
	}
	if err != nil {
		return fmt.Errorf("%s:%d: %w (%d records were written)", text.DisplayName(p.inputPath), split.line+1, err, written)
	}

	_, err = fmt.Fprintf(c.Out, "%d records written, %d had expired\n", written, expired)
	return err
}

// warnOfUnusedDefaultTTL warns if records never expire although their namespace has a default TTL. It is
// silent if the node does not report that setting.
func (p *putFlags) warnOfUnusedDefaultTTL(w io.Writer) {
	var s status.Status
	if p.withoutExpiry == 0 || p.ttl != "" || p.SendCommand(daemon.AdminStatus, &s) != nil {
		return
	}
	for _, ns := range s.Namespaces {
		if ns.Name == p.namespace && ns.Limits.DefaultTTLS > 0 {
			fmt.Fprintf(w, "warning: %d records have no \"expires\" and never expire; --ttl default applies the namespace's default-ttl of %v\n",
				p.withoutExpiry, time.Duration(ns.Limits.DefaultTTLS)*time.Second)
		}
	}
}

// putDocument writes the record of one JSON object, unless it has expired. opts apply if the object states no expiry.
func (p *putFlags) putDocument(ctx context.Context, db *client.Client, object []byte, opts []client.Option) (wrote bool, err error) {
	d, err := parseDocument(object)
	if err != nil {
		return false, err
	}
	left, lives := d.ttl(time.Now())
	if !lives {
		return false, nil
	}

	if p.flags.Changed("set") {
		if err := d.changeSet(p.set); err != nil {
			return false, err
		}
	}
	k, err := d.key()
	if err != nil {
		return false, err
	}

	if d.Expires.isSet {
		opts = []client.Option{client.WithStoredKey(), client.WithTTL(left)}
	}
	if err := db.Put(ctx, k, d.bins(), opts...); err != nil {
		return false, err
	}
	if !d.Expires.isSet {
		p.withoutExpiry++
	}
	return true, nil
}

// objectSplitter cuts a stream into JSON objects, however they are laid out: one or several on a
// line, indented over many lines, or as the items of arrays.
type objectSplitter struct {
	line                 int  // the line of the last object or error, counted from 0
	lastObjectLineBreaks int  // the number of line breaks inside the last object
	inArray              bool // whether the position is inside an array of objects
}

// next is a bufio.SplitFunc.
func (s *objectSplitter) next(b []byte, atEOF bool) (advance int, object []byte, err error) {
	// The lines of an object are counted only now, so that its errors name the line on which it starts.
	s.line += s.lastObjectLineBreaks
	s.lastObjectLineBreaks = 0

	for i, c := range b {
		switch {
		case c == '\n':
			s.line++
		case c == ' ' || c == '\t' || c == '\r' || c == ',':
		case c == '[' && !s.inArray, c == ']' && s.inArray:
			s.inArray = !s.inArray
		case c != '{':
			return 0, nil, fmt.Errorf(`expected a record such as {"key":7,"bins":{"name":"Ada"}}, found %q`, b[i:min(i+20, len(b))])
		default:
			n := objectLength(b[i:])
			if n == 0 && atEOF {
				return 0, nil, io.ErrUnexpectedEOF
			}
			if n == 0 {
				return i, nil, nil // request more input
			}
			s.lastObjectLineBreaks = bytes.Count(b[i:i+n], []byte{'\n'})
			return i + n, b[i : i+n], nil
		}
	}
	return len(b), nil, nil
}

// objectLength returns the length of the JSON object at the start of b, or 0 if it is
// incomplete. A line break inside a string ends the object, which the parser then rejects.
func objectLength(b []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case quoted && c == '\n':
			return i + 1
		case quoted:
		case c == '{':
			depth++
		case c == '}':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return 0
}
