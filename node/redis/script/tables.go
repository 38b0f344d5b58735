package script

import (
	"math"
	"reflect"
	"sort"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var tableLibrary = newLibrary(nil, map[string]builtin{
	"concat": join, "getn": length, "insert": insert, "remove": remove, "sort": sortTable,
}, "maxn", "foreach", "foreachi")

// The library has no accessors for the sizes on which the cost of its methods depends.
var (
	arrayField, _ = reflect.TypeFor[lua.LTable]().FieldByName("array")
	keysField, _  = reflect.TypeFor[lua.LTable]().FieldByName("keys")
)

// sizeOf returns the slots in the array of a table, and its other keys. Both include those that are nil.
func sizeOf(t *lua.LTable) (slots, keys int) {
	v := reflect.ValueOf(t).Elem()
	return v.Field(arrayField.Index[0]).Len(), v.Field(keysField.Index[0]).Len()
}

func (r *run) newTable() *lua.LTable {
	r.charge(entryCost)
	return &lua.LTable{Metatable: lua.LNil}
}

func (r *run) newList(elements [][]byte) *lua.LTable {
	t := r.newTable()
	for i, e := range elements {
		r.charge(len(e))
		r.set(t, lua.LNumber(i+1), lua.LString(e))
	}
	return t
}

// set is the only way to add to a table, apart from a constructor.
func (r *run) set(t *lua.LTable, key, value lua.LValue) {
	if t.RawGet(key) == lua.LNil {
		if value == lua.LNil {
			return
		}
		slots, keys := sizeOf(t)
		r.chargeForKey(key, slots, keys)
	}
	t.RawSet(key, value)
}

// chargeForKey charges for adding a key to a table of that size. The library allocates 32 entries at first, and fills an
// array up to the greatest index.
func (r *run) chargeForKey(key lua.LValue, slots, keys int) {
	n, _ := key.(lua.LNumber)
	if n >= 1 && n < lua.LNumber(lua.MaxArrayIndex) && float64(n) == math.Trunc(float64(n)) {
		if slots == 0 {
			r.charge(32 * valueCost)
		}
		r.charge(4 * valueCost * max(int(n)-slots, 0)) // the array is copied as it grows
		return
	}

	if keys == 0 {
		r.charge(8 * entryCost)
	}
	s, _ := key.(lua.LString)
	r.longestKey = max(r.longestKey, len(s))
	r.charge(entryCost + len(s))
}

func (f frame) writableTable(i int) *lua.LTable {
	t := f.table(i)
	if t.Metatable != lua.LNil {
		rejectWrite(f)
	}
	return t
}

func (f frame) tableKey(i int) lua.LValue {
	key := f.read(i)
	if n, _ := key.(lua.LNumber); key == lua.LNil || math.IsNaN(float64(n)) {
		f.RaiseError("table index is %s", describe(key))
	}
	return key
}

// store implements t[key] = value.
func store(f frame) int {
	f.set(f.writableTable(1), f.tableKey(2), f.Get(3))
	return 0
}

// constructorKey charges for the key in {[key] = value}. The size of the table is unknown.
func constructorKey(f frame) int {
	key := f.tableKey(1)
	f.chargeForKey(key, 1, 1)
	return f.result(key)
}

func constructedTable(f frame) int {
	slots, keys := sizeOf(f.table(1))
	f.charge(entryCost + 2*valueCost*slots + 2*entryCost*keys)
	return 1
}

func (r *run) lengthOf(t *lua.LTable) int {
	slots, _ := sizeOf(t)
	n := t.Len()
	r.charge(4 * (slots - n)) // Len searches backwards from the last slot
	return n
}

func length(f frame) int {
	if s, ok := f.Get(1).(lua.LString); ok {
		return f.numberResult(float64(len(s)))
	}
	return f.numberResult(float64(f.lengthOf(f.table(1))))
}

// chargeForTraversal charges for visiting all entries of a table. A single call of Next may skip all deleted ones.
func (r *run) chargeForTraversal(t *lua.LTable) {
	slots, keys := sizeOf(t)
	r.charge(4*slots + keys*(stepCost+r.longestKey/8))
}

func next(f frame) int {
	t := f.table(1)
	f.chargeForTraversal(t)
	key, value := t.Next(f.read(2))
	if key == lua.LNil {
		return f.result(key)
	}
	return f.result(key, value)
}

// pairs returns an iterator that keeps its own position, so that a loop pays for the traversal only once.
func pairs(f frame) int {
	t := f.table(1)
	f.charge(entryCost)
	f.chargeForTraversal(t)
	slots, keys := sizeOf(t)

	key, value, isDone := lua.LNil, lua.LNil, false
	return f.result(builtin(func(f frame) int {
		if s, k := sizeOf(t); s > slots || k > keys {
			slots, keys = s, k
			f.chargeForTraversal(t)
		}
		if !isDone {
			key, value = t.Next(key)
			isDone = key == lua.LNil
		}
		return f.result(key, value)
	}).function(), t, lua.LNil)
}

var nextElement = builtin(func(f frame) int {
	i := lua.LNumber(f.integer(2) + 1)
	if v := f.table(1).RawGet(i); v != lua.LNil {
		return f.result(i, v)
	}
	return 0
}).function()

func ipairs(f frame) int { return f.result(nextElement, f.table(1), lua.LNumber(0)) }

func unpack(f frame) (results int) {
	t := f.table(1)
	for i, last := f.integerOr(2, 1), f.integerOr(3, f.lengthOf(t)); i <= last; i++ {
		results += f.result(t.RawGet(lua.LNumber(i)))
	}
	return results
}

func insert(f frame) int {
	t := f.writableTable(1)
	end := f.lengthOf(t) + 1
	position := end
	if f.GetTop() == 3 {
		position = f.integer(2)
	} else if f.GetTop() != 2 {
		f.RaiseError("wrong number of arguments to 'insert'")
	}

	for i := end; i > position; i-- {
		f.move(t, i-1, i)
	}
	f.set(t, lua.LNumber(position), f.Get(-1))
	return 0
}

func remove(f frame) int {
	t := f.writableTable(1)
	last := f.lengthOf(t)
	position := f.integerOr(2, last)
	if position < 1 || position > last {
		return 0
	}

	removed := t.RawGetInt(position)
	for i := position; i <= last; i++ {
		f.move(t, i+1, i)
	}
	return f.result(removed)
}

func (r *run) move(t *lua.LTable, from, to int) {
	r.charge(stepCost)
	r.set(t, lua.LNumber(to), t.RawGet(lua.LNumber(from)))
}

// join implements table.concat.
func join(f frame) int {
	t := f.table(1)
	separator := ""
	if f.Get(2) != lua.LNil {
		separator = f.text(2)
	}

	var b strings.Builder
	for i, last := f.integerOr(3, 1), f.integerOr(4, f.lengthOf(t)); i <= last; i++ {
		s, ok := f.toText(t.RawGet(lua.LNumber(i)))
		if !ok {
			f.RaiseError("invalid value (at index %d) in table for 'concat'", i)
		}
		f.write(&b, s)
		if i < last {
			f.write(&b, separator)
		}
	}
	return f.result(lua.LString(b.String()))
}

func sortTable(f frame) int {
	t := f.writableTable(1)
	n := f.lengthOf(t)
	f.charge(n * valueCost)
	values := make([]lua.LValue, n)
	for i := range values {
		values[i] = t.RawGetInt(i + 1)
	}

	less := f.Get(2)
	sort.Slice(values, func(i, j int) bool {
		s, _ := values[i].(lua.LString)
		f.charge(stepCost + len(s))
		if less == lua.LNil {
			return f.LessThan(values[i], values[j])
		}
		return lua.LVAsBool(f.apply(less, values[i], values[j]))
	})

	for i, v := range values {
		f.set(t, lua.LNumber(i+1), v)
	}
	return 0
}

// stringField returns v[name], if v is a table and that is a string.
func stringField(v lua.LValue, name string) (string, bool) {
	t, ok := v.(*lua.LTable)
	if !ok {
		return "", false
	}
	s, ok := t.RawGetString(name).(lua.LString)
	return string(s), ok
}
