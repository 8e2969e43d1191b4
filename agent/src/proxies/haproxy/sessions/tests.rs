//! Variations of a silent upload as HAProxy 2.6 lists it.

use super::*;

const SILENT: &str = r"0x7f9cbc0427b0: [28/Dec/2026:02:51:36.877655] id=1 proto=tcpv4 source=127.0.0.1:55802
  backend=pay (id=2 mode=http) addr=127.0.0.1:51914
  server=a (id=1) addr=127.0.0.2:45923
  task=0x7f9cbc042ba0 (state=0x00 nice=0 calls=3 rate=1 exp=1s tmask=0x2 age=1s)
  txn=0x7f9cbc042d80 flags=0x0 meth=3 status=-1 req.st=MSG_DATA rsp.st=MSG_RPBEFORE req.f=0x0d rsp.f=0x00
  scf=0x7f9cbc042740 flags=0x00000000 state=EST endp=CONN,0x7f9cbc03e610,0x02840001 sub=1
  scb=0x7f9cbc042cc0 flags=0x00000001 state=EST endp=CONN,0x7f9cbc0436b0,0x02800001 sub=1
      co1=0x7f9cbc0432a0 ctrl=tcpv4 xprt=RAW mux=H1 data=STRM target=SERVER:0x55d01e800fc0
  req=0x7f9cbc0427d0 (f=0xc40000 an=0x8000 pipe=0 tofwd=-1 total=61)
      an_exp=<NEVER> rex=<NEVER> wex=<NEVER>
      buf=0x7f9cbc0427d8 data=(nil) o=0 p=0 i=0 size=0
  res=0x7f9cbc042830 (f=0x80400000 an=0x1400000 pipe=0 tofwd=0 total=0)
      an_exp=<NEVER> rex=1s wex=<NEVER>
";

async fn listed(answer: &str) -> Option<Sessions> {
    Sessions::ask(tokio::io::join(answer.as_bytes(), tokio::io::sink())).await
}

#[tokio::test]
async fn a_session_waits_for_its_server_unless_it_uploads() {
    let (unsent, more) = ((" o=0", " o=8429"), ("total=61", "total=9000"));
    let (http2, no_length) = (("H1", "H2"), ("0x0d", "0x0c"));
    for (case, changes, expected) in [
        ("silent", &[][..], [0, 1, 1]),
        ("cancelled", &[("rex=1s", "rex=1m1s")], [0, 1, 0]),
        ("read slowly", &[unsent, more], [0, 1, 0]),
        ("not read", &[unsent], [1, 0, 0]),
        ("complete", &[("MSG_DATA", "MSG_DONE")], [1, 0, 0]),
        ("connecting", &[("1 state=EST", "1 state=CON")], [1, 0, 0]),
        ("answered", &[("MSG_RPBEFORE", "MSG_DATA")], [0, 0, 0]),
        ("HTTP/2 upload", &[http2], [0, 1, 1]),
        ("gRPC conversation", &[http2, no_length], [1, 0, 0]),
        ("gRPC upload", &[http2, no_length, more], [0, 1, 1]),
        ("unknown fields", &[(".st=", ".phase=")], [1, 0, 0]),
    ] {
        let counts = |before: &Sessions, now: &mut Sessions| {
            before.until(now, Duration::from_secs(1)).remove("pay/a").unwrap_or_default()
        };
        let text = changes.iter().fold(SILENT.to_owned(), |text, (old, new)| text.replace(old, new));
        let mut second = listed(&text).await.unwrap();
        assert_eq!(counts(&listed(SILENT).await.unwrap(), &mut second).waiting, expected[0], "{case}");
        let last = counts(&second, &mut Sessions::default());
        assert_eq!([last.ended_waiting, last.ended_uploading, last.ended_silent], expected, "{case}");
    }
}

#[tokio::test]
async fn a_denied_or_overlong_list_is_unknown() {
    let list = |sessions| "0x1: id=1\n".repeat(sessions);
    assert!(listed(&list(SESSIONS_MAX)).await.is_some());
    let endless = format!("0x1: id=1 {}", "x".repeat(ANSWER_MAX.try_into().unwrap()));
    for answer in ["", "Permission denied\n\n", &list(SESSIONS_MAX + 1), &endless] {
        assert!(listed(answer).await.is_none());
    }
}

#[tokio::test]
async fn a_call_is_delayed_once_and_an_upload_never() {
    for (state, calls) in [("MSG_DONE", 1), ("MSG_DATA", 0)] {
        let (text, mut before) = (SILENT.replace("MSG_DATA", state), Sessions::default());
        for (list, expected) in [(&*text, (0, 0)), (&*text, (calls, 0)), (&*text, (0, 0)), ("", (0, calls))] {
            let mut now = listed(list).await.unwrap_or_default();
            before.until(&mut now, Duration::from_secs(1));
            let Delays { began, ended } = before.delays(&now).remove("pay/a").unwrap_or_default();
            assert_eq!((began, ended), expected, "{state}");
            before = now;
        }
    }
}
