package sim

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// prometheus sends two remote writes to the cluster as the script has left it, and finds their series by labels. Between
// the two a node restarts, or the keyspace is backed up and restored. Then some series are deleted, and it is dropped.
func (r *productRun) prometheus(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	now := time.Now().Unix()
	r.remoteWrite(r.coordinator(s), now-10, 1)
	switch via := r.coordinator(s); s.text("then") {
	case "restart":
		r.reboot(via)
	case "restore":
		destination := filepath.Join(r.folder, fmt.Sprint("prometheus-", r.next()))
		_, err := r.command("backup", "--no-encryption", "--host", ip(via), destination, "prometheus")
		r.judge(model.Accept, "the backup of prometheus", err)
		r.ddl(model.Accept, "DROP TABLE prometheus.samples")
		_, err = r.command("restore", "--temp-dir", r.folder, "--host", ip(via), destination, "prometheus.samples")
		r.judge(model.Accept, "the restore of prometheus.samples", err)
	}
	r.awaitContact()
	r.remoteWrite(r.coordinator(s), now, 100)
	sum := url.QueryEscape(`sum(sum_over_time(load{host=~"1.",host!="19"}[1m]))`) // the hosts 10 to 18 add up to 126
	for _, q := range [][2]string{
		{fmt.Sprintf("query?query=%s&time=%d", sum, now), `"12726"]`},
		{fmt.Sprintf("query_range?query=%s&start=%d&end=%d&step=10", sum, now-10, now), fmt.Sprintf(`"126"],[%d,"12726"]]`, now)},
		{"series?match[]=" + url.QueryEscape(`{host="7"}`), `"data":[{"__name__":"load","host":"7"}]`},
		{"labels?", `"data":["__name__","host"]`},
		{"label/host/values?match[]=" + url.QueryEscape(`{host=~"2.?"}`), `"data":["2","20"]`},
		{"metadata?", `"help":"The load."`},
	} {
		via := r.usable()[r.next()%len(r.usable())]
		if body := r.insistOnHTTP(via, "GET /api/v1/"+q[0]+"&consistency=quorum", nil); !strings.Contains(body, q[1]) {
			r.failf("wrong rows", "%s gave %s, which lacks %s", q[0], body, q[1])
		}
	}
	r.await("unavailable", retryBound, func() string {
		deletion := history.Statement{CQL: chooseSQL + "DELETE FROM prometheus.samples WHERE tags->>'host' LIKE '1%'", Level: consistency.Quorum}
		if _, err := r.send(r.coordinator(s), deletion); err != nil {
			return err.Error()
		}
		return ""
	})
	left := r.insistOnHTTP(r.coordinator(s), "GET /api/v1/label/host/values?consistency=quorum", nil)
	if !strings.Contains(left, `"data":["0","2","20","3",`) {
		r.failf("wrong rows", "after the deletion of the hosts that begin with 1, these are left: %s", left)
	}
	return r.ddl(model.Accept, "DROP KEYSPACE prometheus")
}

// remoteWrite gives the hosts 0 to 20 a sample: their number times a factor.
func (r *productRun) remoteWrite(via int, second int64, factor float64) {
	request := prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "load", Help: "The load."}}}
	for host := range 21 {
		request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: "load"}, {Name: "host", Value: fmt.Sprint(host)}},
			Samples: []prompb.Sample{{Timestamp: 1000 * second, Value: factor * float64(host)}},
		})
	}
	message, err := request.Marshal()
	if err != nil {
		panic(err)
	}
	r.insistOnHTTP(via, "POST /api/v1/write?consistency=quorum", snappy.Encode(nil, message))
}

// insistOnHTTP repeats a request as Prometheus does: after anything but a 4xx.
func (r *productRun) insistOnHTTP(via int, route string, body any) (answered string) {
	r.await("unavailable", retryBound, func() string {
		switch answer := r.request(via, route, body, ""); {
		case answer.status == http.StatusOK || answer.status == http.StatusNoContent:
			answered = answer.body
		case answer.status >= http.StatusBadRequest && answer.status < http.StatusInternalServerError:
			r.failf("refused", "%s: %v", route, answer.err())
		default:
			return fmt.Sprintf("%s: %v", route, answer.err())
		}
		return ""
	})
	return answered
}
