//! Writes fields in the flexible encoding.

pub fn put_null(out: &mut Vec<u8>) {
    put_varint(out, 0);
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() + 1);
    out.extend_from_slice(bytes);
}

pub fn put_text(out: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => put_bytes(out, text.as_bytes()),
        None => put_null(out),
    }
}

pub fn put_list<T>(out: &mut Vec<u8>, items: impl ExactSizeIterator<Item = T>, put: impl Fn(&mut Vec<u8>, T)) {
    put_varint(out, items.len() + 1);
    items.for_each(|item| put(out, item));
}

/// Ends a structure with those tagged fields that are present. Their tags must ascend.
pub fn put_tags(out: &mut Vec<u8>, fields: &[(u32, Option<&[u8]>)]) {
    let present = fields.iter().filter_map(|(tag, field)| Some((*tag, (*field)?)));
    put_varint(out, present.clone().count());
    for (tag, field) in present {
        put_varint(out, tag as usize);
        put_varint(out, field.len());
        out.extend_from_slice(field);
    }
}

fn put_varint(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}
