//! Describes the environment variables, for tools that prepare them for another machine.

use crate::Variables;
use crate::location::{Location, Service};
use crate::services::FILE_VARIABLES;

/// Whether the variable names a file with lasting credentials or authorities. Tokens belong to their machine.
pub fn is_file_variable(name: &str) -> bool {
    FILE_VARIABLES.contains(&name) || ["AWS_SHARED_CREDENTIALS_FILE", "SSL_CERT_FILE"].contains(&name)
}

/// Whether these variables say how to log in at this location. Otherwise the identity of the machine is used.
pub fn has_credentials(url: &str, variables: &Variables) -> bool {
    let beginnings: &[&str] = match Location::parse(url) {
        Ok(Location::Bucket(bucket)) => match bucket.service {
            Service::S3 => &["AWS_ACCESS_KEY_ID", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_", "AWS_CONTAINER_"],
            Service::Google => &["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT"],
            Service::Azure => {
                &["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_", "AZURE_CLIENT_ID"]
            }
        },
        Ok(Location::Folder(_)) | Err(_) => return true,
    };
    variables.iter().any(|(name, value)| !value.is_empty() && beginnings.iter().any(|start| name.starts_with(start)))
}
