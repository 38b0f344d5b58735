package model

import (
	"errors"
	"strings"
	"testing"

	"headroom/node/record"
)

// encode makes the record that r describes with the node's own encoder.
func encode(r RecordShape) (record.Body, error) {
	nbins, name := max(r.Bins, 1), max(r.BinNameBytes, 1)
	var bins []record.Bin
	for i := range nbins {
		size := r.ValueBytes / nbins
		if i < r.ValueBytes%nbins {
			size++
		}
		label := strings.Repeat("x", name)
		digits := []byte("0123456789abcdefghijklmnopqrstuvwxyz")
		b := []byte(label)
		b[0] = digits[i%len(digits)]
		if name > 1 {
			b[1] = digits[i/len(digits)%len(digits)]
		}
		bins = append(bins, record.Bin{Name: string(b), Value: record.Bytes(make([]byte, size))})
	}
	var key record.Value
	if r.KeyBytes > 0 {
		key = record.String(strings.Repeat("k", r.KeyBytes))
	}
	return record.AppendBody(nil, strings.Repeat("s", r.SetNameBytes), key, bins)
}

func TestBodyBytesAreWhatTheEncoderWrites(t *testing.T) {
	for _, value := range []int{0, 1, 10, 100, 127, 128, 1000, 16383, 16384, 100_000, 1 << 20, 8 << 20} {
		for _, bins := range []int{1, 2, 7, 36} {
			for _, r := range []RecordShape{
				{ValueBytes: value, Bins: bins, BinNameBytes: 2},
				{ValueBytes: value, Bins: bins, BinNameBytes: 15, SetNameBytes: 63, KeyBytes: 20},
				{ValueBytes: value, Bins: bins, BinNameBytes: 8, SetNameBytes: 1, KeyBytes: 200},
			} {
				body, err := encode(r)
				got, gotErr := r.BodyBytes()
				if !errors.Is(gotErr, err) && err != nil || (err == nil) != (gotErr == nil) || err == nil && got != len(body) {
					t.Errorf("%+v: %d bytes, %v; the encoder makes %d, %v", r, got, gotErr, len(body), err)
				}
			}
		}
	}
}

func TestLimitsAreThoseOfTheRecord(t *testing.T) {
	for _, c := range []struct {
		r    RecordShape
		want error
	}{
		{RecordShape{SetNameBytes: 64}, record.ErrSet},
		{RecordShape{BinNameBytes: 16}, record.ErrBinName},
		{RecordShape{Bins: 1025}, record.ErrBins},
		{RecordShape{ValueBytes: 9 << 20}, record.ErrTooBig},
	} {
		if _, err := c.r.BodyBytes(); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v, want %v", c.r, err, c.want)
		}
	}
}
