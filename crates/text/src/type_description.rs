//! Rust's types in plain words.

/// Describes a type in plain words. serde's messages name it as in Rust, such as `u16` or
/// `struct Route`. Other text is returned unchanged.
pub fn type_description(name: &str) -> &str {
    match name {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "u128" | "usize" => "a whole number that is not negative",
        "i8" => "a whole number from -128 to 127",
        "i16" => "a whole number from -32768 to 32767",
        "i32" => "a whole number from -2147483648 to 2147483647",
        "i64" | "i128" | "isize" => "a whole number",
        "f32" | "f64" => "a number",
        "a sequence" => "a list",
        "unit" => "nothing",
        "path string" => "a path",
        "field identifier" | "variant identifier" => "a name",
        other => match other.split(' ').collect::<Vec<_>>()[..] {
            ["a", "nonzero", number] if number.starts_with('u') => "a whole number above 0",
            ["a", "nonzero", _] => "a whole number other than 0",
            ["struct", ..] | [_, "tagged", "enum", ..] => "a map",
            ["tuple", "struct" | "variant", ..] | ["a", "tuple", ..] => "a list of fixed length",
            ["unit", "struct" | "variant", ..] => "nothing",
            ["enum", _] => "one of the allowed names",
            _ => other,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_description_names_a_rust_type() {
        for (name, expected) in [
            ("struct Route", "a map"),
            ("struct variant Mode::Full with 2 elements", "a map"),
            ("internally tagged enum Mode", "a map"),
            ("tuple struct Pair", "a list of fixed length"),
            ("a nonzero u32", "a whole number above 0"),
            ("enum Mode", "one of the allowed names"),
            ("a duration such as 3s", "a duration such as 3s"),
        ] {
            assert_eq!(type_description(name), expected);
        }
    }
}
