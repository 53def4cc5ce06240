//! Reads credentials in the forms that shells and cloud tools write. Errors never repeat a value.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use configparser::ini::Ini;
use platform::Disk;
use serde_json::Value;

/// Enough for a bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// What precedes an assignment in sh, cmd and PowerShell.
const KEYWORDS: [&str; 4] = ["EXPORT ", "DECLARE -X ", "SET ", "$ENV:"];
/// The fields in the JSON output of the AWS and Azure CLIs.
const JSON_FIELDS: [(&str, &str); 7] = [
    ("AccessKeyId", "AWS_ACCESS_KEY_ID"),
    ("SecretAccessKey", "AWS_SECRET_ACCESS_KEY"),
    ("SessionToken", "AWS_SESSION_TOKEN"),
    ("connectionString", CONNECTION_STRING),
    ("appId", "AZURE_CLIENT_ID"),
    ("password", "AZURE_CLIENT_SECRET"),
    ("tenant", "AZURE_TENANT_ID"),
];
pub(super) const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
pub(super) const PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];
/// Variables that apply to every kind of store.
pub(super) const COMMON: [&str; 5] = ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY", "SSL_CERT_FILE"];

/// Values by upper-case name.
pub(super) type Variables = BTreeMap<String, String>;

pub(super) fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    // A comment may be in a legacy encoding.
    Ok(runtime::text::read(disk, path, FILE_BYTES_MAX)?.lossy())
}

/// The lines that are neither blank nor comments, with their numbers.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (u32, &str)> {
    let trimmed =
        text.lines().flat_map(|line| line.split('\r')).map(|line| line.trim_matches('\u{feff}').trim());
    (1..).zip(trimmed).filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', ';']))
}

/// Removes quotes and a trailing comment.
pub(super) fn unquote(value: &str) -> &str {
    const QUOTES: [char; 2] = ['"', '\''];
    let value = value.trim();
    let is_comment = |before: &&str| {
        before.ends_with([' ', '\t']) && (!value.starts_with(QUOTES) || before.trim_end().ends_with(QUOTES))
    };
    let value = value.match_indices('#').map(|(at, _)| &value[..at]).find(is_comment).unwrap_or(value);
    value.trim_end().trim_end_matches(';').trim_matches(QUOTES)
}

/// The part of `backup.credentials_file` for a location: the longest `[URL]` section that contains it, or else what
/// precedes all sections. Other lines become blank, so that errors keep their line numbers.
pub(super) fn section_for(text: &str, url: &str) -> String {
    fn header(line: &str) -> Option<&str> {
        let (name, _) = line.strip_prefix('[')?.split_once(']')?;
        name.contains("://").then(|| name.trim().trim_end_matches('/'))
    }
    let contains =
        |name: &&str| url.strip_prefix(*name).is_some_and(|it| it.is_empty() || it.starts_with('/'));
    let wanted = lines(text).filter_map(|(_, line)| header(line)).filter(contains).max_by_key(|it| it.len());
    let (mut current, mut kept) = (None, Vec::new());
    for (number, line) in lines(text) {
        current = header(line).or(current);
        if current == wanted && header(line).is_none() {
            kept.resize(number as usize - 1, "");
            kept.push(line);
        }
    }
    kept.join("\n")
}

/// Parses `backup.credentials_file`. `profile` selects the section if it is an AWS credentials file.
pub(super) fn parse_credentials(text: &str, profile: &str) -> Result<Variables, String> {
    match lines(text).next().and_then(|(_, line)| line.chars().next()) {
        Some('{') => parse_json(text),
        Some('[') => parse_profile(text, profile)?
            .ok_or_else(|| format!("it has no profile [{profile}]; select one with AWS_PROFILE")),
        _ => lines(text).map(parse_assignment).collect(),
    }
}

fn parse_assignment((number, line): (u32, &str)) -> Result<(String, String), String> {
    if let Some((name, value)) = line.split_once('=') {
        let name = name.to_ascii_uppercase().replace('\t', " ");
        let name = KEYWORDS.iter().find_map(|it| name.strip_prefix(*it)).unwrap_or(&name);
        let name = name.trim_matches([' ', '"']);
        if ["DEFAULTENDPOINTSPROTOCOL", "BLOBENDPOINT", "ACCOUNTNAME", "USEDEVELOPMENTSTORAGE"]
            .contains(&name)
        {
            return Ok((CONNECTION_STRING.to_owned(), unquote(line).to_owned()));
        }
        if name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
            && (PREFIXES.iter().any(|it| name.starts_with(*it)) || COMMON.contains(&name))
        {
            return Ok((name.to_owned(), unquote(value).to_owned()));
        }
    }
    Err(format!(
        "line {number} is not NAME=value with a name that starts with AWS_, AZURE_ or GOOGLE_, or is one of {}",
        COMMON.join(", ")
    ))
}

fn parse_json(text: &str) -> Result<Variables, String> {
    let json: Value = serde_json::from_str(text).map_err(|why| format!("it is not valid JSON: {why}"))?;
    let json = json.get("Credentials").or(json.get("AccessKey")).unwrap_or(&json);
    let field = |(field, name): (&str, &str)| Some((name.to_owned(), json[field].as_str()?.to_owned()));
    let variables: Variables = JSON_FIELDS.into_iter().filter_map(field).collect();
    if variables.is_empty() {
        return Err("it is JSON without AWS or Azure credentials; write NAME=value lines instead".to_owned());
    }
    Ok(variables)
}

/// One profile of an AWS `credentials` or `config` file, under the names of the equivalent variables.
pub(super) fn parse_profile(text: &str, profile: &str) -> Result<Option<Variables>, String> {
    let mut parser = Ini::new_cs();
    // A `#` or `;` can be part of a secret.
    parser.set_inline_comment_symbols(Some(&[]));
    let mut sections = parser.read(text.to_owned())?;
    let section = sections.remove(profile).or_else(|| sections.remove(&format!("profile {profile}")));
    let variable = |(name, value): (String, Option<String>)| {
        let name = format!("AWS_{}", name.to_ascii_uppercase().trim_start_matches("AWS_"));
        Some((name, unquote(&value?).to_owned()))
    };
    Ok(section.map(|pairs| pairs.into_iter().filter_map(variable).collect()))
}

/// The variables that an Azure Storage connection string stands for.
pub(super) fn parse_connection_string(text: &str) -> Result<Variables, String> {
    const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
    const ENDPOINT: &str = "AZURE_STORAGE_ENDPOINT";
    let (mut variables, mut protocol, mut suffix) = (Variables::new(), "https", "core.windows.net");
    for (number, part) in (1..).zip(text.split(';')).filter(|(_, part)| !part.trim().is_empty()) {
        let (name, value) = part.split_once('=').unwrap_or_default();
        let mut set = |name: &str| drop(variables.insert(name.to_owned(), value.trim().to_owned()));
        match name.trim().to_ascii_lowercase().as_str() {
            "accountname" => set(ACCOUNT),
            "accountkey" => set("AZURE_STORAGE_ACCOUNT_KEY"),
            "sharedaccesssignature" => set("AZURE_STORAGE_SAS_KEY"),
            "blobendpoint" => set(ENDPOINT),
            "usedevelopmentstorage" => set("AZURE_STORAGE_USE_EMULATOR"),
            "defaultendpointsprotocol" => protocol = value.trim(),
            "endpointsuffix" => suffix = value.trim(),
            "queueendpoint" | "tableendpoint" | "fileendpoint" => {}
            name if name.ends_with("secondaryendpoint") => {}
            _ => return Err(format!("part {number} of {CONNECTION_STRING} is not a known Name=value")),
        }
    }
    match (variables.get(ACCOUNT).cloned(), variables.contains_key(ENDPOINT)) {
        (Some(account), false) => {
            variables.insert(ENDPOINT.to_owned(), format!("{protocol}://{account}.blob.{suffix}"));
        }
        // The client requires an account name, but uses it only to sign with an account key.
        (None, true) if variables.contains_key("AZURE_STORAGE_SAS_KEY") => {
            variables.insert(ACCOUNT.to_owned(), "unnamed".to_owned());
        }
        _ => {}
    }
    Ok(variables)
}
