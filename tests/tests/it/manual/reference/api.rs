//! The page of the gRPC API.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, ServiceDescriptor};

use super::{
    contract::{PACKAGE, POOL, comment},
    markdown::{anchor, code, table, text},
};

pub(super) fn page() -> String {
    let mut page = format!(
        "# The gRPC API\n\nThis is the package `{PACKAGE}` in `proto/switchyard/v1`: its \
         [services](#services), [messages](#messages) and [enums](#enums). In JSON, the names of \
         fields are in camel case. [Calling the services](../services/calling.md) explains how to \
         use them, and [failures](failures.md) has the codes that responses carry as \
         strings.\n\n## Services\n\n"
    );
    page.extend(
        POOL.services()
            .filter(|service| service.package_name() == PACKAGE)
            .map(|found| service(&found)),
    );
    let mut messages: Vec<MessageDescriptor> = POOL.all_messages().collect();
    messages.retain(|message| message.package_name() == PACKAGE && !message.is_map_entry());
    messages.sort_by_key(|message| message.full_name().to_owned());
    page += "## Messages\n\n";
    page.extend(messages.iter().map(message));
    let mut enums: Vec<EnumDescriptor> = POOL.all_enums().collect();
    enums.retain(|found| {
        found.package_name() == PACKAGE && !found.parent_file().name().ends_with("codes.proto")
    });
    enums.sort_by_key(|found| found.full_name().to_owned());
    page += "## Enums\n\n";
    page.extend(enums.iter().map(enumeration));
    page
}

/// Returns a comment with its paragraphs and lists.
fn paragraphs(comment: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in comment.lines() {
        let begins_anew = line.is_empty()
            || line.trim_start().starts_with(|c: char| c == '-' || c.is_ascii_digit());
        match lines.last_mut() {
            Some(last) if !begins_anew && !last.is_empty() => *last += &format!(" {line}"),
            _ => lines.push(line.to_owned()),
        }
    }
    lines.iter().map(|line| text(line) + "\n").collect::<String>() + "\n"
}

fn name_in_package(full_name: &str) -> Option<&str> {
    full_name.strip_prefix(PACKAGE)?.strip_prefix('.')
}

fn link(full_name: &str) -> String {
    name_in_package(full_name)
        .map_or_else(|| code(full_name), |name| format!("[{name}](#{})", anchor(name)))
}

fn service(service: &ServiceDescriptor) -> String {
    let file = service.parent_file();
    let mut section =
        format!("### {}\n\n{}", service.name(), paragraphs(&comment(&file, service.path())));
    for method in service.methods() {
        let side = |is_stream: bool, message: MessageDescriptor| {
            format!("{}{}", if is_stream { "a stream of " } else { "" }, link(message.full_name()))
        };
        let request = side(method.is_client_streaming(), method.input());
        let response = side(method.is_server_streaming(), method.output());
        section +=
            &format!("#### {}\n\nTakes {request}, and returns {response}.\n\n", method.name());
        section += &paragraphs(&comment(&file, method.path()));
    }
    section
}

fn message(message: &MessageDescriptor) -> String {
    let file = message.parent_file();
    let row = |field: FieldDescriptor| {
        let mut meaning = text(&comment(&file, field.path()));
        if message.name() == "RunOptions"
            && let Some(flag) = switchyard_proto::options::flag_of(field.name())
        {
            meaning += &format!(" The command's flag is `{flag}`.");
        }
        [code(field.name()), type_of(&field), meaning]
    };
    let name = name_in_package(message.full_name()).unwrap();
    let mut section = format!("### {name}\n\n{}", paragraphs(&comment(&file, message.path())));
    section += &table(["field", "type", "meaning"], message.fields().map(row));
    for choice in message.oneofs().filter(|choice| !choice.is_synthetic()) {
        let fields: Vec<String> = choice.fields().map(|field| code(field.name())).collect();
        let meaning = text(&comment(&file, choice.path()));
        section +=
            format!("`{}` is one of {}. {meaning}", choice.name(), fields.join(", ")).trim_end();
        section += "\n\n";
    }
    section
}

fn type_of(field: &FieldDescriptor) -> String {
    let single = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            return format!(
                "map of {} to {}",
                type_of(&entry.map_entry_key_field()),
                type_of(&entry.map_entry_value_field())
            );
        }
        Kind::Message(message) => link(message.full_name()),
        Kind::Enum(enumeration) => link(enumeration.full_name()),
        scalar => format!("{scalar:?}").to_lowercase(),
    };
    if field.is_list() {
        format!("list of {single}")
    } else if field.field_descriptor_proto().proto3_optional() {
        format!("optional {single}")
    } else {
        single
    }
}

fn enumeration(enumeration: &EnumDescriptor) -> String {
    let file = enumeration.parent_file();
    let rows =
        enumeration.values().map(|value| [code(value.name()), text(&comment(&file, value.path()))]);
    let name = name_in_package(enumeration.full_name()).unwrap();
    format!(
        "### {name}\n\n{}{}",
        paragraphs(&comment(&file, enumeration.path())),
        table(["value", "meaning"], rows)
    )
}
