package httpapi

import (
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Parameter declares a query parameter of a Route. A handler's URL has only the declared parameters, under their
// declared names, however and wherever the client has sent them.
type Parameter struct {
	Name, Doc string
	Kind      ParameterKind

	rule     valueRule
	required bool
}

// ParameterKind says which values a parameter accepts, and what repeating it means.
type ParameterKind uint8

// The kinds of parameter.
const (
	KindText     ParameterKind = iota // one value
	KindSwitch                        // a boolean, which the handler gets as true or false
	KindRepeated                      // any number of values
	KindList                          // values that the handler gets as one, separated by commas
)

// Text declares a parameter with one value.
func Text(name, doc string) Parameter { return Parameter{Name: name, Doc: doc, Kind: KindText} }

// Switch declares a boolean parameter. IsOn reads it.
func Switch(name, doc string) Parameter { return Parameter{Name: name, Doc: doc, Kind: KindSwitch} }

// Repeated declares a parameter that is given once for each value.
func Repeated(name, doc string) Parameter { return Parameter{Name: name, Doc: doc, Kind: KindRepeated} }

// List declares a parameter whose values are separated by commas. Repetitions add up.
func List(name, doc string) Parameter { return Parameter{Name: name, Doc: doc, Kind: KindList} }

// IsOn reports whether a request has turned a Switch on.
func IsOn(r *http.Request, name string) bool { return r.URL.Query().Get(name) == "true" }

// argument is a parameter as a client has sent it.
type argument struct {
	name, value string
	bare        bool  // no "=" follows the name
	err         error // why the value cannot be read
}

// parseArguments reads a query string. URL.Query would silently drop a value with a semicolon or an invalid escape.
func parseArguments(query string) (all []argument) {
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		name, value, hasValue := strings.Cut(pair, "=")
		if unescaped, err := url.QueryUnescape(name); err == nil {
			name = unescaped
		}
		value, err := url.QueryUnescape(value)
		all = append(all, argument{name, value, !hasValue, err})
	}
	return all
}

var namePunctuation = strings.NewReplacer("-", "", "_", "", " ", "", "[]", "")

// foldName returns what the spellings of a name have in common, such as dry_run and dryRun, or table and tables[].
func foldName(name string) string {
	return strings.TrimSuffix(strings.ToLower(namePunctuation.Replace(name)), "s")
}

// boolean reads a switch. An empty value is invalid, because it is often that of an unset variable.
func (a argument) boolean() (on, valid bool) {
	switch strings.ToLower(a.value) {
	case "true", "t", "1", "yes", "y", "on":
		return true, true
	case "false", "f", "0", "no", "n", "off":
		return false, true
	}
	return a.bare, a.bare
}

// declared gives a handler the parameters that its route declares.
func (s *Server) declared(route *Route, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var posted []argument
		var p *Problem
		if route.Body == nil && route.RawBody == nil && r.ContentLength != 0 {
			posted, p = s.postedArguments(w, r)
		}
		if p == nil {
			r, p = route.resolve(r, posted)
		}
		if p != nil {
			s.refuseUnread(w, p)
			return
		}
		h(w, r)
	}
}

// resolve returns a request whose URL has the arguments of its query and of its body in their declared form.
func (route *Route) resolve(r *http.Request, posted []argument) (*http.Request, *Problem) {
	arguments := append(parseArguments(r.URL.RawQuery), posted...)
	if len(arguments) == 0 {
		return r, nil
	}
	accepted, values := route.accepted(), url.Values{}
	byName := map[string]Parameter{}
	for _, parameter := range accepted {
		byName[foldName(parameter.Name)] = parameter
	}
	for _, a := range arguments {
		var p *Problem
		if parameter, known := byName[foldName(a.name)]; known {
			p = add(values, parameter, a)
		} else if !route.polled {
			p = route.unknown(a)
		}
		if p != nil {
			return r, p
		}
	}
	for _, parameter := range accepted {
		if parameter.Kind == KindList && values.Has(parameter.Name) {
			values.Set(parameter.Name, strings.Join(values[parameter.Name], ","))
		}
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = values.Encode()
	return r, nil
}

// add adds an argument to the values of its parameter.
func add(values url.Values, to Parameter, a argument) *Problem {
	if a.err != nil {
		return invalidf("%s: %v", to.Name, a.err)
	}
	if to.Kind == KindSwitch {
		on, valid := a.boolean()
		if !valid {
			return invalidf("%s: expected true or false, got %+.80q", to.Name, a.value)
		}
		a.value = strconv.FormatBool(on)
	}
	switch earlier := values.Get(to.Name); {
	case !values.Has(to.Name), to.Kind == KindRepeated:
		values.Add(to.Name, a.value)
	case earlier == a.value:
	case to.Kind == KindList:
		values.Add(to.Name, a.value)
	default:
		return invalidf("the parameter %q is given twice, as %.80q and %.80q", to.Name, earlier, a.value)
	}
	return nil
}

// unknown refuses an argument that the route does not declare. Ignoring a mistyped name would widen a command, or
// weaken its consistency level.
func (route *Route) unknown(a argument) *Problem {
	var names []string
	for _, parameter := range route.accepted() {
		names = append(names, parameter.Name)
	}
	if names == nil {
		return invalidf("unknown parameter %+.80q; %s %s has no parameters", a.name, route.Method, route.Path)
	}
	return invalidf("unknown parameter %+.80q; expected one of %s", a.name, strings.Join(names, ", "))
}

// accepted returns the route's parameters, and the members of its body, which a client may put into the URL too.
func (route *Route) accepted() []Parameter {
	all := slices.Clone(route.Parameters)
	if route.Body == nil {
		return all
	}
	for _, field := range reflect.VisibleFields(reflect.TypeOf(route.Body)) {
		member := Parameter{Name: memberName(field)}
		switch field.Type {
		case reflect.TypeFor[bool]():
			member.Kind = KindSwitch
		case reflect.TypeFor[[]string]():
			member.Kind = KindRepeated
		}
		all = append(all, member)
	}
	return all
}

func memberName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

// setMembers completes a decoded body by the members that are in the URL.
func setMembers(body any, values url.Values) *Problem {
	request := reflect.ValueOf(body).Elem()
	for i := range request.NumField() {
		name, member := memberName(request.Type().Field(i)), request.Field(i)
		if !values.Has(name) {
			continue
		}
		var value any
		switch text := values.Get(name); member.Interface().(type) {
		case string:
			value = text
		case []string:
			value = values[name]
		case bool:
			value = text == "true"
		case int:
			var err error
			if value, err = strconv.Atoi(text); err != nil {
				return invalidf("%s: expected a whole number, got %+.80q", name, text)
			}
		default:
			return invalidf("%s cannot be in the URL; make it a member of the JSON body", name)
		}
		if !member.IsZero() && !reflect.DeepEqual(member.Interface(), value) {
			return invalidf("%s has different values in the URL and in the body", name)
		}
		member.Set(reflect.ValueOf(value))
	}
	return nil
}
