package datetime

// isoLayout has a 0 for each digit of the form in which programs write nearly all timestamps.
const isoLayout = "0000-00-00 00:00:00.000000"

// readISO is a fast path of read, for a date and a time of day with at most six decimals and no zone. It reports false,
// and changes nothing, for any other text.
func (r *reading) readISO(text string) bool {
	const seconds = len("0000-00-00 00:00:00")
	if r.clockOnly || len(text) < seconds || len(text) == seconds+1 || len(text) > len(isoLayout) {
		return false
	}
	var fields [7]int64
	field := 0
	for i := range len(isoLayout) {
		c := isoLayout[i]
		if i < len(text) {
			c = text[i]
		}
		switch {
		case isoLayout[i] == '0' && isDigit(c):
			fields[field] = 10*fields[field] + int64(c-'0')
		case isoLayout[i] == c:
			field++
		default:
			return false
		}
	}
	hour, minute, second, micros := fields[3], fields[4], fields[5], fields[6]
	if hour > 23 || minute > 59 || second > 59 {
		return false
	}
	r.Civil = Civil{Year: fields[0], Month: fields[1], Day: fields[2], Clock: hour*Hour + minute*Minute + second*Second + micros}
	r.seen = hasDate | hasClock
	return true
}
