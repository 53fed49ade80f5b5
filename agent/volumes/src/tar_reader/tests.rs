use tar::{EntryType, Header};

use super::extended_header::pax_time;
use super::fields::number;
use super::*;

fn entries(bytes: &[u8]) -> Result<Vec<Entry>, TarError> {
    let mut reader = TarReader::new(bytes, Rules::Plain, Limits::default());
    let mut entries = Vec::new();
    while let Some(entry) = reader.next_entry()? {
        entries.push(entry);
    }
    Ok(entries)
}

#[test]
fn pax_values_may_contain_newlines() {
    let mut builder = tar::Builder::new(Vec::new());
    let value: &[u8] = b"\x01\n5 a=b\n\x00";
    builder
        .append_pax_extensions([
            ("SCHILY.xattr.security.capability", value),
            ("mtime", b"12.5"),
        ])
        .unwrap();
    let mut header = Header::new_ustar();
    header.set_size(3);
    header.set_mode(0o4755);
    builder
        .append_data(&mut header, "bin/ping", &b"abc"[..])
        .unwrap();
    let entries = entries(&builder.into_inner().unwrap()).unwrap();
    assert_eq!(entries.len(), 1);
    assert_eq!(
        entries[0].xattrs,
        [(b"security.capability".to_vec(), value.to_vec())]
    );
    assert_eq!(entries[0].mtime, (12, 500_000_000));
    assert_eq!(entries[0].mode, 0o4755);
}

#[test]
fn numbers_are_parsed_in_all_formats() {
    for (field, value) in [
        (&b"0000644\0"[..], Some(0o644)),
        (b"   644 \0", Some(0o644)),
        (b"\0\0\0\0", Some(0)),
        (b"        ", Some(0)),
        (b"77777777", Some(0o77_777_777)),
        (b"9", None),
        (b"-1", None),
        (b"\x80\0\0\0\0\0\x01\x02", Some(258)),
        (b"\x80\0\0\xff\xff\xff\xff\xff\xff\xff\xff\xff", None),
        (b"\xff\xff\xff\xff", None),
    ] {
        assert_eq!(number(field), value, "{field:?}");
    }
}

#[test]
fn times_before_1970_and_fractions_are_parsed() {
    assert_eq!(pax_time(b"-1.25"), Some((-2, 750_000_000)));
    assert_eq!(pax_time(b"7"), Some((7, 0)));
    assert_eq!(pax_time(b"7.1234567899"), Some((7, 123_456_789)));
    assert_eq!(pax_time(b"x"), None);
    assert_eq!(pax_time(b"1.x"), None);
}

#[test]
fn a_huge_extended_header_is_refused_before_it_is_read() {
    for kind in [
        EntryType::XHeader,
        EntryType::GNULongName,
        EntryType::GNULongLink,
    ] {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(1 << 40);
        header.set_cksum();
        let error = entries(header.as_bytes()).unwrap_err();
        assert!(
            matches!(error, TarError::Fault(Fault::TooLarge { .. })),
            "{error:?}"
        );
    }
}

#[test]
fn garbage_and_truncation_are_distinguished() {
    assert!(matches!(
        entries(b""),
        Err(TarError::Fault(Fault::NotATar(_)))
    ));
    assert!(matches!(
        entries(&[b'x'; 2000]),
        Err(TarError::Fault(Fault::NotATar(_)))
    ));
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = Header::new_gnu();
    header.set_size(1000);
    builder
        .append_data(&mut header, "f", &[7_u8; 1000][..])
        .unwrap();
    let bytes = builder.into_inner().unwrap();
    assert!(matches!(
        entries(&bytes[..900]),
        Err(TarError::Fault(Fault::Truncated))
    ));
    assert_eq!(entries(&bytes[..1536]).unwrap().len(), 1);
}

#[test]
fn endless_headers_and_maps_are_refused() {
    let mut empty = Header::new_gnu();
    empty.set_entry_type(EntryType::XHeader);
    empty.set_size(0);
    empty.set_cksum();
    let mut builder = tar::Builder::new(Vec::new());
    let records: [(_, &[u8]); 3] = [
        ("GNU.sparse.major", b"1"),
        ("GNU.sparse.minor", b"0"),
        ("GNU.sparse.realsize", b"9"),
    ];
    builder.append_pax_extensions(records).unwrap();
    let (mut header, mut map) = (Header::new_ustar(), b"999999999\n".to_vec());
    map.resize(512, b'0');
    header.set_size(512);
    builder.append_data(&mut header, "f", &map[..]).unwrap();
    for bytes in [
        empty.as_bytes().repeat(9_000),
        builder.into_inner().unwrap(),
    ] {
        let error = entries(&bytes).unwrap_err();
        assert!(
            matches!(error, TarError::Fault(Fault::TooLarge { .. })),
            "{error:?}"
        );
    }
}
