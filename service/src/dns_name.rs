//! The forms of DNS name that Kubernetes requires of its objects (RFC 1123, in lower case).

/// Reports whether a name is a DNS label, as the name of a namespace must be.
pub fn is_label(name: &str) -> bool {
    name.len() <= 63 && is_part(name)
}

/// Reports whether a name is a DNS subdomain, as the names of most objects must be.
pub fn is_subdomain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_part)
}

fn is_part(part: &str) -> bool {
    !part.is_empty()
        && part.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        && !part.starts_with('-')
        && !part.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_what_namespaces_need() {
        for (name, expected) in
            [("a", true), ("a-1", true), ("", false), ("A", false), ("a.b", false), ("-a", false)]
        {
            assert_eq!(is_label(name), expected, "{name}");
        }
        assert!(!is_label(&"a".repeat(64)));
    }
}
