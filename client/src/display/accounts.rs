//! Looks up user and group names in `/etc/passwd` and `/etc/group`, for messages about who may open a socket.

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

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn an_account_has_the_name_of_its_line() {
        let groups = "root:x:0:\nbreakerd:x:997:web,jobs\nbroken\n";
        assert_eq!((name(groups, 997), name(groups, 99)), ("breakerd".to_owned(), "99".to_owned()));
    }
}
