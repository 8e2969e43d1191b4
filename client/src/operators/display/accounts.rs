//! Looks up user and group names in `/etc/passwd` and `/etc/group`, for messages about sockets and overrides.

/// Returns the name on the line whose third field is `number`, or the number itself if there is no such line.
#[must_use]
pub fn name(file: &str, number: u32) -> String {
    let name = file.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(number)).then(|| name.to_owned())
    });
    name.unwrap_or_else(|| number.to_string())
}

/// Names an operator. The uid stays beside the name, because an override may come from a host with other accounts.
#[must_use]
pub fn user(passwd: &str, uid: u32) -> String {
    match name(passwd, uid) {
        _ if uid == 0 => "root".to_owned(),
        name if name == uid.to_string() => format!("uid {uid}"),
        name => format!("{name} (uid {uid})"),
    }
}

#[cfg(test)]
mod tests {
    use super::{name, user};

    #[test]
    fn operator_is_named_if_the_account_is_known() {
        let passwd = "alice:x:1000:1000::/home/alice:/bin/sh\n";
        assert_eq!([0, 1_000, 7].map(|uid| user(passwd, uid)), ["root", "alice (uid 1000)", "uid 7"]);
    }

    #[test]
    fn an_account_has_the_name_of_its_line() {
        let groups = "root:x:0:\nbreakerd:x:997:web,jobs\nbroken\n";
        assert_eq!((name(groups, 997), name(groups, 99)), ("breakerd".to_owned(), "99".to_owned()));
    }
}
