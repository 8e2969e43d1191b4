//! `breakerd nginx` on files that are laid out as Debian's are.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, binaries};

const MAIN: &str = "http {\n\taccess_log a.log;\n\tinclude sites-enabled/*;\n}\n";
const SITE: &str = "server {\n\tlocation / {\n\t\tproxy_pass http://app;\n\t}\n\tlocation /a { proxy_pass $url; }\n}";

fn nginx(folder: &Folder, verb: &str, flags: &[&str]) -> Ended {
    Ended::of(Command::new(&binaries().breakerd).args(["nginx", verb]).arg(folder.join("nginx.conf")).args(flags))
}

#[test]
fn files_change_only_with_write_and_can_be_restored() {
    let folder = Folder::new();
    let (main, site) = (folder.write("nginx.conf", MAIN), folder.write("shop", SITE));
    let link = folder.join("sites-enabled/shop");
    fs::create_dir(folder.join("sites-enabled")).unwrap();
    folder.write("sites-enabled/.shop.swp", "\0");
    symlink("../shop", &link).unwrap();
    fs::set_permissions(&site, PermissionsExt::from_mode(0o640)).unwrap();
    let texts = || [&main, &site].map(|file| fs::read_to_string(file).unwrap());

    let shown = nginx(&folder, "guard", &[]).well();
    assert!(shown.out.contains("\n \tlocation / {\n+\t\tset $breaker_service app;"), "{}", shown.out);
    assert!(shown.out.ends_with("\n }\n\\ No newline at end of file\n"), "{}", shown.out);
    assert!(shown.err.contains("sites-enabled/shop:5: location /a: the upstream has no fixed name"), "{}", shown.err);
    assert_eq!(texts(), [MAIN, SITE]);

    let flags = ["--write", "--upstream", "app=cart", "--log-socket", "/run/b.log", "--format", "json"];
    let report = nginx(&folder, "guard", &flags).well().json();
    assert_eq!(report["guarded"][0]["service"], "cart");
    assert_eq!(report["guarded"][0]["line"], 3, "the line in the written file");
    assert!(texts().iter().all(|text| text.contains("unix:/run/b.log")));
    assert!(link.is_symlink());
    assert_eq!(fs::metadata(&site).unwrap().permissions().mode() & 0o777, 0o640);

    nginx(&folder, "unguard", &["--write"]).well();
    assert_eq!(texts(), [MAIN, SITE]);
}

#[test]
fn an_invalid_configuration_is_named_with_its_line() {
    let folder = Folder::new();
    folder.write("nginx.conf", "http {\n\tinclude ./nginx.conf;\n}\n");
    let ended = nginx(&folder, "guard", &["--write"]);
    assert_eq!(ended.code, 2);
    assert!(ended.err.contains("nginx.conf:2: ") && ended.err.contains("includes itself"), "{}", ended.err);
}
