package httpapi

import (
	"fmt"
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

// maxParameterWarnings bounds the warnings in the headers of a response.
const maxParameterWarnings = 8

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
			posted, p = s.postedArguments(w, r, route)
		}
		if p == nil {
			r, p = route.resolve(w, r, posted)
		}
		if p != nil {
			s.refuseUnread(w, p)
			return
		}
		h(w, r)
	}
}

// resolve returns a request whose URL has the arguments of its query and of its body in their declared form.
func (route *Route) resolve(w http.ResponseWriter, r *http.Request, posted []argument) (*http.Request, *Problem) {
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
			p = route.add(w, values, parameter, a)
		} else {
			p = route.unknown(w, a)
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

// isSafeguard reports whether a request that lost this switch would do what its sender wants to prevent.
func isSafeguard(name string) bool {
	return slices.Contains([]string{"dryrun", "deletion", "verify", "cancel", "new"}, foldName(name))
}

// add adds an argument to the values of its parameter. What it cannot use is refused only if ignoring it could do harm.
func (route *Route) add(w http.ResponseWriter, values url.Values, to Parameter, a argument) *Problem {
	if to.Kind == KindSwitch && a.err == nil {
		if on, valid := a.boolean(); valid {
			a.value = strconv.FormatBool(on)
		} else {
			// Scripts send verify= and cancel= to mean false. The safeguards in a body have never had that form.
			harmful := isSafeguard(to.Name) && (a.value != "" || route.Body != nil)
			return ignore(w, route.strict || harmful, "%s: expected true or false, got %+.80q", to.Name, a.value)
		}
	}
	if a.err != nil {
		return ignore(w, route.strict || route.Method != http.MethodGet, "%s: %v", to.Name, a.err)
	}
	isUpload := route.Path == uploadPath // its parameters are the flags of a command
	switch earlier := values.Get(to.Name); {
	case !values.Has(to.Name), to.Kind == KindRepeated:
		values.Add(to.Name, a.value)
	case earlier == a.value:
	case to.Kind == KindList && (!isUpload || !overlap(earlier, a.value)):
		values.Add(to.Name, a.value)
	case isUpload:
		warnf(w, "the parameter %q is given twice; the last value counts", to.Name)
		values.Set(to.Name, a.value)
	case route.strict && route.Line != nil, to.Name == databaseParameter, isSafeguard(to.Name) && a.value == "true":
		return invalidf("the parameter %q is given twice, as %.80q and %.80q", to.Name, earlier, a.value)
	default:
		warnf(w, "the parameter %q is given twice; the first value counts", to.Name)
	}
	return nil
}

// overlap reports whether a comma-separated list repeats the first item of an earlier one, and so replaces that list.
func overlap(earlier, later string) bool {
	first, _, _ := strings.Cut(earlier, ",")
	return slices.Contains(strings.Split(later, ","), first)
}

// ignore warns of a part of a request that cannot be used, or refuses the request if going on would be harmful.
func ignore(w http.ResponseWriter, harmful bool, format string, args ...any) *Problem {
	if harmful {
		return invalidf(format, args...)
	}
	warnf(w, "%s; it is ignored", fmt.Sprintf(format, args...))
	return nil
}

// unknown refuses an argument that the route does not declare, or warns of it.
func (route *Route) unknown(w http.ResponseWriter, a argument) *Problem {
	switch on, valid := a.boolean(); {
	case route.strict:
		var names []string
		for _, parameter := range route.Parameters {
			names = append(names, parameter.Name)
		}
		return invalidf("unknown parameter %.80q; expected one of %s", a.name, strings.Join(names, ", "))
	case foldName(a.name) == "dryrun" && route.Method != http.MethodGet && (on || !valid):
		return invalidf("%s %s has no dry run, and nothing was done", route.Method, route.Path)
	}
	warnf(w, "unknown parameter %+.80q is ignored; see /openapi.json", a.name)
	return nil
}

func warnf(w http.ResponseWriter, format string, args ...any) {
	if len(w.Header().Values(WarningHeader)) < maxParameterWarnings {
		w.Header().Add(WarningHeader, fmt.Sprintf(format, args...))
	}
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

// setMembers completes a decoded body by the members that are in the URL. Those of the body come first.
func setMembers(w http.ResponseWriter, body any, values url.Values) {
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
				warnf(w, "%s: expected a whole number, got %+.80q; it is ignored", name, text)
				continue
			}
		default:
			warnf(w, "%s is ignored in the URL; make it a member of the JSON body", name)
			continue
		}
		if !member.IsZero() && !reflect.DeepEqual(member.Interface(), value) {
			warnf(w, "%s has different values in the URL and in the body; that of the body counts", name)
			continue
		}
		member.Set(reflect.ValueOf(value))
	}
}
