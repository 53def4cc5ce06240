//! Deletes blobs one by one with a shared access signature (SAS).
//!
//! `object_store` deletes only through Blob Batch, which Azurite fails under an account SAS.

use std::time::Duration;

use object_store::azure::split_sas;
use object_store::client::{HttpRequestBody, HttpService as _};
use object_store::path::Path;
use url::Url;

use super::http::Transport;
use super::options::{AZURE_SECRETS, Options};

const SAS: &str = "AZURE_STORAGE_SAS_KEY";

pub(super) struct SasDeleter {
    /// With the signature in its query.
    endpoint: Url,
    container: String,
    transport: Transport,
}

impl SasDeleter {
    /// `None` unless a SAS is the only credential, and the endpoint is explicit.
    pub(super) fn new(options: &Options, container: &str, timeout: Duration) -> Option<Self> {
        let sas = options
            .get(SAS)
            .filter(|_| AZURE_SECRETS.split(' ').all(|it| it == SAS || options.get(it).is_none()))?;
        let mut endpoint = Url::parse(options.get("AZURE_STORAGE_ENDPOINT")?).ok()?;
        endpoint.query_pairs_mut().extend_pairs(split_sas(sas).ok()?);
        Some(Self {
            endpoint,
            container: container.to_owned(),
            transport: Transport::new(options, timeout).ok()?,
        })
    }

    pub(super) async fn delete(&self, path: Path) -> object_store::Result<()> {
        let failed = |why: String| object_store::Error::Generic {
            store: "Azure",
            source: format!("DELETE {path} failed: {why}").into(),
        };
        let mut url = self.endpoint.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.push(&self.container).extend(path.parts());
        }
        let request = http::Request::delete(url.as_str()).body(HttpRequestBody::empty());
        let request = request.map_err(|why| failed(why.to_string()))?;
        let response = self.transport.call(request).await.map_err(|why| failed(why.to_string()))?;
        let status = response.status();
        if status.is_success() || status == http::StatusCode::NOT_FOUND {
            return Ok(());
        }
        let explanation = response.into_body().bytes().await.unwrap_or_default();
        Err(failed(format!("{status}: {}", String::from_utf8_lossy(&explanation))))
    }
}
