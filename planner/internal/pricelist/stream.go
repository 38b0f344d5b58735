package pricelist

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"io"
)

// maxItemBytes bounds a CSV line or a JSON value that is decoded at once. Real ones have a few kilobytes.
const maxItemBytes = 4 << 20

// itemReader fails if more than maxItemBytes bytes are read between two calls of beginItem.
type itemReader struct {
	ctx       context.Context
	r         io.Reader
	bytesRead int
}

func (r *itemReader) beginItem() { r.bytesRead = 0 }

func (r *itemReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.bytesRead > maxItemBytes {
		return 0, fmt.Errorf("an entry has more than %d MiB: %w", maxItemBytes>>20, errFormat)
	}
	n, err := r.r.Read(p[:min(len(p), 1<<16)])
	r.bytesRead += n
	return n, err
}

// jsonWalker visits the members of JSON objects and arrays one at a time.
type jsonWalker struct {
	*jsontext.Decoder
	in *itemReader
}

func newJSONWalker(in *itemReader) *jsonWalker {
	// Rejecting duplicate names would keep all names of an object in memory, and an offer file has very many.
	return &jsonWalker{jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)), in}
}

// forEachMember calls visit for every member of the next value, which must be an object or an array. The key
// is empty in an array. visit must consume the member's value.
func (w *jsonWalker) forEachMember(visit func(key string) error) error {
	open, err := w.ReadToken()
	if err != nil {
		return err
	}
	kind := open.Kind()
	if kind != '{' && kind != '[' {
		return errFormat
	}

	for w.PeekKind() != '}' && w.PeekKind() != ']' {
		w.in.beginItem()
		var key string
		if kind == '{' {
			name, err := w.ReadToken()
			if err != nil {
				return err
			}
			key = name.String()
		}
		if err := visit(key); err != nil {
			return err
		}
	}

	_, err = w.ReadToken() // the closing bracket
	return err
}

// decode stores the next value in v.
func (w *jsonWalker) decode(v any) error {
	value, err := w.ReadValue()
	if err != nil {
		return err
	}
	return json.Unmarshal(value, v)
}

// readJSON reads an AWS offer file, pages of the Azure API one after another, or an array of
// Azure's items or pages.
func (l *List) readJSON(w *jsonWalker) error {
	offer := &offerFile{list: l, products: map[string]priceKey{}}
	for first := true; ; first = false {
		switch err := l.readDocument(w, offer); {
		case err == io.EOF && !first:
			return nil
		case err != nil:
			return fmt.Errorf("byte %d: %w", w.InputOffset(), err)
		}
	}
}

// readDocument reads one top-level value. It returns io.EOF if there is none.
func (l *List) readDocument(w *jsonWalker, offer *offerFile) error {
	var p page
	var isPage, hasPrices, hasUnknownKey bool
	var failure any
	err := w.forEachMember(func(key string) error {
		switch key {
		case "offerCode", "publicationDate", "products", "terms": // an AWS offer file
			hasPrices = true
			return offer.read(w, key)
		case "Items", "items": // a page of Azure's API
			isPage = true
			return w.forEachMember(func(string) error { return l.readAzure(w, &p) })
		case "NextPageLink", "nextPageLink":
			return w.decode(&p.next)
		case "Error", "error", "Message", "message":
			return w.decode(&failure)
		case "": // an element of a bare array
			hasPrices = true
			return l.readAzure(w, &p)
		}
		hasUnknownKey = true
		return w.SkipValue()
	})

	switch {
	case err != nil || hasPrices:
		return err
	case isPage:
		return l.pages.add(p)
	case failure != nil:
		return l.errorResponse(failure)
	case hasUnknownKey || l.fileSource == "": // an empty array may follow other items
		return errFormat
	}
	return nil
}
