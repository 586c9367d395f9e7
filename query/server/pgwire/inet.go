package pgwire

import (
	"fmt"
	"net/netip"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// The binary format of inet:
//
//	| family | bits of the netmask | 0, or 1 for a cidr | length | address |
const (
	familyIPv4, familyIPv6 = 2, 3
	inetHeadBytes          = 4
)

func encodeInet(address string) []byte {
	family := byte(familyIPv6)
	if len(address) == 4 {
		family = familyIPv4
	}
	return append([]byte{family, byte(8 * len(address)), 0, byte(len(address))}, address...)
}

// isBinaryInet tells the binary format from an address's text. COPY doesn't say which of them a client has sent.
func isBinaryInet(b []byte) bool {
	return len(b) > inetHeadBytes && (b[0] == familyIPv4 || b[0] == familyIPv6)
}

// inetText converts the binary format to text.
func inetText(b []byte) ([]byte, error) {
	if isBinaryInet(b) && int(b[3]) == len(b)-inetHeadBytes {
		if address, ok := netip.AddrFromSlice(b[inetHeadBytes:]); ok && address.Is4() == (b[0] == familyIPv4) {
			return fmt.Appendf(nil, "%s/%d", address, b[1]), nil
		}
	}
	return nil, sqlstate.Errorf(sqlstate.InvalidBinary, "the value is not an inet in binary format")
}
