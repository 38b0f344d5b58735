package script

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var (
	jsonNull    = &lua.LUserData{Metatable: lua.LNil}
	jsonLibrary = newLibrary(map[string]lua.LValue{"null": jsonNull}, map[string]builtin{"encode": encodeJSON, "decode": decodeJSON},
		"new", "encode_sparse_array", "encode_invalid_numbers", "encode_max_depth", "encode_number_precision", "encode_keep_buffer",
		"decode_invalid_numbers", "decode_max_depth")

	// jsonEscaper escapes as cjson does. Unlike package json, it preserves bytes that are not UTF-8.
	jsonEscaper = func() *strings.Replacer {
		pairs := []string{`"`, `\"`, `\`, `\\`, "/", `\/`, "\b", `\b`, "\f", `\f`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\x7f", `\u007f`}
		for c := range ' ' {
			pairs = append(pairs, string(c), fmt.Sprintf(`\u%04x`, c))
		}
		return strings.NewReplacer(pairs...)
	}()
)

func checkNesting(depth int) {
	if depth > maxNesting {
		panic(Unsupported("a reply or JSON value exceeds Headroom's limit of %d levels of nesting", maxNesting))
	}
}

func encodeJSON(f frame) int {
	var b strings.Builder
	f.writeJSON(&b, f.CheckAny(1), 0)
	return f.result(lua.LString(b.String()))
}

func (f frame) writeJSON(b *strings.Builder, v lua.LValue, depth int) {
	checkNesting(depth)
	switch v := v.(type) {
	case lua.LString:
		f.charge(len(v))
		f.write(b, `"`+jsonEscaper.Replace(string(v))+`"`)
	case lua.LNumber:
		if !isFinite(float64(v)) {
			f.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		text, _ := f.toText(v)
		f.write(b, text)
	case lua.LBool:
		f.write(b, v.String())
	case *lua.LTable:
		f.writeJSONTable(b, v, depth+1)
	case *lua.LFunction:
		f.RaiseError("Cannot serialise function: type not supported")
	default:
		f.write(b, "null")
	}
}

func (f frame) writeJSONTable(b *strings.Builder, t *lua.LTable, depth int) {
	if length := f.arrayLength(t); length > 0 {
		separator := "["
		for i := range length {
			f.write(b, separator)
			f.writeJSON(b, get(t, lua.LNumber(i+1)), depth)
			separator = ","
		}
		f.write(b, "]")
		return
	}

	f.write(b, "{")
	separator := ""
	for key, value := f.nextEntry(t, lua.LNil); key != lua.LNil; key, value = f.nextEntry(t, key) {
		name, ok := f.toText(key)
		if !ok {
			f.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}
		f.write(b, separator)
		f.writeJSON(b, lua.LString(name), depth)
		f.write(b, ":")
		f.writeJSON(b, value, depth)
		separator = ","
	}
	f.write(b, "}")
}

// arrayLength returns the greatest key of a table whose keys are all positive integers, and otherwise zero.
func (f frame) arrayLength(t *lua.LTable) int {
	var greatest, count float64
	for key, _ := f.nextEntry(t, lua.LNil); key != lua.LNil; key, _ = f.nextEntry(t, key) {
		f.charge(stepCost)
		n, _ := key.(lua.LNumber)
		if n < 1 || float64(n) != math.Trunc(float64(n)) {
			return 0
		}
		greatest = max(greatest, float64(n))
		count++
	}

	// These are the defaults of cjson: an array of more than 10 elements must be at least half full.
	if greatest > max(2*count, 10) {
		f.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return int(greatest)
}

func decodeJSON(f frame) int {
	text := f.text(1)
	f.charge(8 * len(text))
	if !json.Valid([]byte(text)) {
		f.RaiseError("Expected value but found invalid token")
	}
	value, _ := f.cutJSON(text, 0)
	return f.result(value)
}

// jsonSeparators are the bytes between the values of a valid text.
const jsonSeparators = " \t\r\n,:"

// cutJSON decodes the first value of a valid text.
func (f frame) cutJSON(text string, depth int) (value lua.LValue, rest string) {
	checkNesting(depth)
	f.charge(2 * stepCost)
	text = strings.TrimLeft(text, jsonSeparators)

	switch text[0] {
	case '{', '[':
		return f.cutJSONTable(text, depth+1)
	case '"':
		return f.cutJSONString(text[1:])
	case 't':
		return lua.LTrue, text[len("true"):]
	case 'f':
		return lua.LFalse, text[len("false"):]
	case 'n':
		return jsonNull, text[len("null"):]
	}

	rest = strings.TrimLeft(text, "0123456789+-.eE")
	n, _ := f.toNumber(lua.LString(text[:len(text)-len(rest)]))
	return lua.LNumber(n), rest
}

func (f frame) cutJSONTable(text string, depth int) (_ lua.LValue, rest string) {
	f.charge(entryCost)
	t := f.CreateTable(0, 1) // otherwise the library allocates 32 entries for the first key
	rest = text[1:]
	for i := 1; ; i++ {
		rest = strings.TrimLeft(rest, jsonSeparators)
		if rest[0] == '}' || rest[0] == ']' {
			return t, rest[1:]
		}

		var key, value lua.LValue = lua.LNumber(i), nil
		if text[0] == '{' {
			key, rest = f.cutJSON(rest, depth)
		}
		value, rest = f.cutJSON(rest, depth)
		f.set(t, key, value)
	}
}

// cutJSONString decodes the text after an opening quote. Package json gets only the runs of escapes, because it would
// replace bytes that are not UTF-8.
func (r *run) cutJSONString(text string) (_ lua.LValue, rest string) {
	var b strings.Builder
	for {
		plain := strings.IndexAny(text, `"\`)
		r.write(&b, text[:plain])
		text = text[plain:]
		if text[0] == '"' {
			return lua.LString(b.String()), text[1:]
		}

		end := 0
		for text[end] == '\\' {
			if text[end+1] == 'u' {
				end += len("0000")
			}
			end += len(`\n`)
		}

		var unescaped string
		r.charge(8 * stepCost)
		_ = json.Unmarshal([]byte(`"`+text[:end]+`"`), &unescaped) // the text is valid
		r.write(&b, unescaped)
		text = text[end:]
	}
}
