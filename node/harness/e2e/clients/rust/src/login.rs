//! login ADDRESS CA USER PASSWORD: prints the cluster's name, by TLS. Needs OpenSSL's headers.
use openssl::ssl::{SslContextBuilder, SslMethod, SslVerifyMode};
use scylla::client::session_builder::SessionBuilder;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let mut tls = SslContextBuilder::new(SslMethod::tls())?;
    tls.set_ca_file(&args[2])?;
    tls.set_verify(SslVerifyMode::PEER);
    let builder = SessionBuilder::new().known_node(&args[1]).tls_context(Some(tls.build()));
    let session = builder.user(&args[3], &args[4]).build().await?;
    let answer = session.query_unpaged("SELECT cluster_name FROM system.local", ()).await?;
    println!("{}", answer.into_rows_result()?.single_row::<(String,)>()?.0);
    Ok(())
}
