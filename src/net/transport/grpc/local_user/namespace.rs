//! Finds the user id that identifies no one, because this process runs in a user namespace.

use std::fs;
use std::io::ErrorKind;

/// The kernel's default for `overflowuid`, which a sandbox may hide.
const OVERFLOW_ID: u32 = 65_534;

/// Returns the id that the kernel shows for every unmapped user; `None` if all users are mapped.
pub(super) fn unmapped_id() -> Option<u32> {
    let is_complete = match fs::read_to_string("/proc/self/uid_map") {
        Ok(map) => maps_all_users(&map),
        // A kernel without user namespaces has no such file.
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    if is_complete {
        return None;
    }

    let configured = fs::read_to_string("/proc/sys/kernel/overflowuid").unwrap_or_default();
    Some(configured.trim().parse().unwrap_or(OVERFLOW_ID))
}

/// Each line of the map is a range, with its length in the third column. Ranges cannot overlap.
fn maps_all_users(map: &str) -> bool {
    let lengths =
        map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    lengths.sum::<u64>() == u64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_map_of_every_id_is_complete() {
        for (map, is_complete) in [
            ("         0          0 4294967295\n", true),
            ("0 1000 1\n1 0 1000\n1001 1001 4294966294\n", true),
            ("     65534       1000          1\n", false),
            ("0 1000 1\n1 100000 65536\n", false),
            ("", false),
        ] {
            assert_eq!(maps_all_users(map), is_complete, "{map}");
        }
    }
}
