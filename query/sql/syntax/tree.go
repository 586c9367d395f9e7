// Package syntax is the lexer, tree and parser of SQL's queries. It knows no schema and no types. It may import
// vnodes/base/limits, and query/cql/syntax for table options. Start reading at Parse.
package syntax

// Statement is a query, and what is done with it.
type Statement struct {
	Query            *Query
	End              int // of Query
	Explain, Analyze bool
	JSON             bool   // EXPLAIN (FORMAT JSON)
	Into             *From  // of CREATE TABLE
	Write            *Write // of INSERT, UPDATE and DELETE, which have no Query
	Copy             *Copy
	Key              string   // of CREATE TABLE: its PRIMARY KEY (…), as written
	View             *View    // of CREATE VIEW and DROP VIEW, which has no Query
	Markers          []string // their names; "" of ? and $1
	Locks            bool     // it has FOR UPDATE or FOR SHARE
	Evident          bool     // it has what nobody writes who means CQL
	AllowFiltering   bool
}

// View is the one that a statement makes or drops.
type View struct {
	*From
	Drop, Replace bool
	If            bool // [NOT] EXISTS
	Definition    int  // where that begins, behind the name
}

// Query gives rows. It is a Select, Values, Left Op Right, or Left alone, which stood in parentheses.
type Query struct {
	At        int // in bytes, as all places
	With      []*From
	Recursive bool

	Select      *Select
	Values      [][]*Expr
	Op          string // union, intersect, except
	All         bool
	Left, Right *Query

	Order         []Order
	Limit, Offset *Expr
	Ties          bool // FETCH … WITH TIES
	Locks         []Lock
}

// Lock is FOR UPDATE or FOR SHARE.
type Lock struct {
	Mode   string  // "update", "no key update", "share" or "key share"
	Policy string  // "nowait", "skip locked", or "": it waits
	Of     []*From // nil: all tables
}

// Select is SELECT up to HAVING.
type Select struct {
	Distinct      bool
	DistinctOn    []*Expr
	Items         []Item
	From          *From
	Time          *SystemTime // AS OF SYSTEM TIME
	Where, Having *Expr
	Group         []*Expr // may hold the calls ROLLUP, CUBE, GROUPING SETS and ROW
	GroupDistinct bool    // equal grouping sets count once
	Windows       map[string]*Window
}

// Item is one of a select list.
type Item struct {
	*Expr
	Alias string
}

// From is a table, a Query, Calls, or a Join.
type From struct {
	At, End        int // End is that of the name, or of a NATURAL join
	Database       string
	Keyspace, Name string // Keyspace is a schema as the session calls it
	Query          *Query
	Write          *Write      // of a definition of WITH, in place of Query
	Lateral        bool        // Query may refer to the tables before it
	Calls          []*Expr     // of functions, whose rows are put side by side
	Ordinality     bool        // those rows are numbered
	Sample, Seed   *Expr       // TABLESAMPLE's percentage, and REPEATABLE
	Time           *SystemTime // FOR SYSTEM_TIME
	AfterTable     bool        // it follows the keyword TABLE, and so can have no alias
	Alias          string
	Columns        []string
	Types          []*Expr // of a column definition list: a cast of NULL for each of Columns

	Join        string // inner, left, right, full, semi, anti
	Left, Right *From
	On          *Expr
	Using       []string
	Natural     bool // Using is the names that both sides have
	AsOf        bool // each row of Left meets only the nearest of Right
}

// Order is a key of ORDER BY.
type Order struct {
	*Expr
	Desc, NullsFirst bool
}

// Window is what stands behind OVER.
type Window struct {
	Base       string
	Partition  []*Expr
	Order      []Order
	Unit       string // rows, range, groups; "": no frame is named
	Start, End Bound
	Exclude    string // row, group, ties; "": no others
}

// Bound is an end of a frame.
type Bound struct {
	Side   int   // -1 preceding, 0 the current row, 1 following
	Offset *Expr // nil: unbounded
}

// Kind of an expression.
type Kind uint8

// The kinds, and the members that they use.
const (
	Name     Kind = iota // Path
	Star                 // Path: the table, if any; or Args: the row value
	Number               // Text
	String               // Text
	Null                 //
	Marker               // Index
	Cast                 // Text: the type; Args: the value, then the numbers behind the type; Path: an interval's fields
	Call                 // Text: the function, or the operator in capitals; Path: its keyspace, if any
	Subquery             // Query; Text: "value", "exists", "array", or how Args[0] compares with any of its values
)

// Expr is an expression.
type Expr struct {
	Kind    Kind
	At, End int
	Text    string
	Path    []string
	Index   int
	Args    []*Expr
	Query   *Query

	Operator string   // of the calls ANY and ALL; "any" in an IS NULL that any field of a row makes true
	Names    []string // of a call's last arguments
	Title    string   // PostgreSQL's name for the result column, where that is not Text

	Distinct bool
	Within   bool // Order is that of WITHIN GROUP
	Order    []Order
	Filter   *Expr
	Over     *Window
}

// Untitled is PostgreSQL's name for a result column that has none.
const Untitled = "?column?"

// IsRow reports whether the expression is a row constructor.
func (e *Expr) IsRow() bool { return e.Kind == Call && e.Text == "ROW" }
