//! Copies that are set aside: the data that a promotion or a restore has replaced, or that a release has left behind.
//!
//! Such a copy is an ordinary volume with a name such as `shop_db.aside-20260102-030405`. No prune removes it.
//! A volume in the bin has such a name too, and its node deletes it after two days.

use super::Timestamp;

/// Label with the reason why a copy was set aside.
pub const ASIDE_LABEL: &str = "clusterd.set-aside";

/// Number of the days for which a node keeps the data that the return of an automatic update has set aside.
pub const FAILED_DATA_DAYS: u64 = 7;

const SEPARATOR: &str = ".aside-";
const BIN_SEPARATOR: &str = ".in-bin-";
const UNNAMED: &str = ".unnamed";
const TIME_FORMAT: &str = "%Y%m%d-%H%M%S";
/// Length of the date and time in the name.
const TIME_LEN: usize = 15;
/// Maximum length of the first part, which keeps the name within the 255 bytes of a directory's name.
const ORIGIN_LEN_MAX: usize = 255 - SEPARATOR.len() - TIME_LEN;

/// Returns the name of a copy that is set aside at this time.
#[must_use]
pub fn aside_name(name: &str, at: Timestamp) -> String {
    dated(name, SEPARATOR, at)
}

/// Returns the name in the bin of a volume that is removed at this time.
#[must_use]
pub fn bin_name(name: &str, at: Timestamp) -> String {
    dated(name, BIN_SEPARATOR, at)
}

fn dated(name: &str, separator: &str, at: Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(at.0).unwrap_or_default();
    let origin = name
        .get(..ORIGIN_LEN_MAX + SEPARATOR.len() - separator.len())
        .unwrap_or(name);
    format!("{origin}{separator}{}", time.strftime(TIME_FORMAT))
}

/// Returns the former name of a copy that was set aside, or `None` for other volumes.
#[must_use]
pub fn aside_origin(name: &str) -> Option<&str> {
    origin(name, SEPARATOR)
}

/// Returns the former name of a volume in the bin, or `None` for other volumes.
#[must_use]
pub fn bin_origin(name: &str) -> Option<&str> {
    origin(name, BIN_SEPARATOR)
}

/// Returns the former name of a copy that was set aside or is in the bin.
#[must_use]
pub fn kept_origin(name: &str) -> Option<&str> {
    aside_origin(name).or_else(|| bin_origin(name))
}

fn origin<'a>(name: &'a str, separator: &str) -> Option<&'a str> {
    let (origin, time) = name.rsplit_once(separator)?;
    let is_time = time.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    (time.len() == TIME_LEN && is_time).then_some(origin)
}

/// Returns the name of a slot's volume without a name, such as `shop_queue.1.unnamed_var_lib_redis`.
#[must_use]
pub fn unnamed_name(slot: &str, path: &str) -> String {
    let escape = |c: char| match c {
        '/' => '_',
        c if c.is_ascii_alphanumeric() => c,
        _ => '-',
    };
    let path = path.trim_end_matches('/').chars().map(escape);
    let name = slot.chars().chain(UNNAMED.chars()).chain(path);
    name.take(ORIGIN_LEN_MAX).collect()
}

/// Returns the slot in a result of [`unnamed_name`], or `None` for other names.
#[must_use]
pub fn unnamed_slot(name: &str) -> Option<&str> {
    let (slot, path) = name.rsplit_once(UNNAMED)?;
    (!path.contains('.') && super::split_slot(slot).1 > 0).then_some(slot)
}

/// Returns the time at which a copy was set aside or moved to the bin, or `None` for other volumes.
#[must_use]
pub fn aside_time(name: &str) -> Option<Timestamp> {
    let time = kept_origin(name).map(|_| &name[name.len() - TIME_LEN..])?;
    let time = jiff::civil::DateTime::strptime(TIME_FORMAT, time).ok()?;
    let time = time.to_zoned_datetime(jiff::tz::TimeZone::UTC).ok()?;
    Some(Timestamp(time.timestamp().as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_shows_origin_and_time() {
        let name = aside_name("shop_db", Timestamp(86_400_000 + 61_000));
        assert_eq!(name, "shop_db.aside-19700102-000101");
        assert_eq!(aside_origin(&name), Some("shop_db"));
        assert_eq!(aside_origin("shop_db.aside-old"), None);
        assert_eq!(aside_name(&"a".repeat(255), Timestamp(0)).len(), 255);
    }
}
