//! `keepstone import`: one pass of an import from another S3 store, from an export, or from the drives of a stopped MinIO.

use crate::cli::commands::getting_started::server::forecast_space;
use crate::cli::flags::remote_flags::RemoteFlags;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::startup::minio_variables;
use crate::cli::{Failure, output};
use minio_volume::{DriveFolder, RealFolder, Volume};
use node_local::plural::count;
use node_local::units::size;
use node_operator::import::volume::{VolumeImport, VolumeSource};
use node_operator::import::{AcceptedGaps, BucketReport, FolderImport, Import, ImportEvent, ImportGap, ImportOptions, Observer};
use remote::Location;
use runtime::private_folder::FolderReader;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Copy buckets from MinIO, its drives, another S3 store or an export. It keeps their versions, times, ETags, tags and locks, and a store's settings
///
/// It only reads the source, and copies what is missing here, so it can be interrupted and repeated. Run it, stop the source's writers,
/// and run it with --finish. It lists all that it leaves out, and exits with 0 only if that is nothing. An export needs no --finish
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The S3 address of the source, such as https://minio.example:9000. It may end with one bucket. Or the folder that `keepstone export` wrote,
    /// or a drive of a stopped MinIO
    #[allow(rustdoc::bare_urls, reason = "this is the text of --help")]
    url: String,
    /// The further drives of that MinIO, of all its pools. Set MINIO_KMS_SECRET_KEY if MinIO had it
    #[arg(value_name = "FOLDER")]
    drives: Vec<PathBuf>,
    #[command(flatten)]
    source: RemoteFlags,
    /// Import only this bucket. May be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    bucket: Vec<String>,
    /// The account that will own the buckets, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    #[command(flatten)]
    options: ImportOptions,
    /// Finish all buckets before the wait for MinIO's count of keys, and say when the writers may switch. Exit code 0 still needs the count
    #[arg(long, requires = "finish")]
    count_later: bool,
    /// Let --verify and --finish succeed despite this kind of finding. May be repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    accept: Vec<ImportGap>,
    /// With an export: permanently overwrite each object without a version id of which the export has a later write
    #[arg(long)]
    replace_older: bool,
    /// With MinIO's drives: also create its users, groups, policies and service accounts. Their rights apply to all buckets of the account
    #[arg(long)]
    users: bool,
    /// The name of MinIO's root user, whose service accounts are otherwise left out
    #[arg(long, value_name = "NAME", requires = "users")]
    minio_root: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

/// Prints findings as they come, so that their number costs no memory.
struct ImportPrinter {
    json: bool,
    dry_run: bool,
    findings: u64,
    /// The last progress that was printed, without its time.
    progress: BucketReport,
    reports: Vec<BucketReport>,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let is_folder = !flags.url.contains("://") && flags.source.credentials_file.is_none();
    if is_folder && (!flags.drives.is_empty() || is_minio_drive(flags.url.as_ref())) {
        return import_drives(flags).await;
    }
    if flags.users || !flags.drives.is_empty() {
        return Err("--users and further folders are only for the drives of a stopped MinIO".into());
    }
    if is_folder {
        return import_export(flags).await;
    }
    if flags.replace_older {
        return Err("--replace-older is only for the folder of an export".into());
    }
    import_store(flags).await
}

fn is_minio_drive(folder: &Path) -> bool {
    RealFolder::new(folder).open(".minio.sys").is_err_and(|error| error.kind() == ErrorKind::IsADirectory)
}

async fn import_drives(flags: Flags) -> Result<(), Failure> {
    let options = flags.options;
    if options.delete || flags.count_later || flags.replace_older || !flags.accept.is_empty() {
        return Err("--delete, --count-later, --replace-older and --accept are not for MinIO's drives: leave them out".into());
    }
    let paths = Vec::from_iter([PathBuf::from(&flags.url)].into_iter().chain(flags.drives));
    let folders = Vec::from_iter(paths.iter().map(|path| Arc::new(RealFolder::new(path)) as Arc<dyn DriveFolder>));
    let master_key = minio_variables::master_key()?;
    let root_password = minio_variables::read_secret(minio_variables::all()?, "MINIO_ROOT_PASSWORD")?;
    let opened = runtime::task::compute(move || Volume::open(folders, master_key)).await;
    let volume = opened.map_err(|finding| format!("cannot import {finding}"))?;
    // A conversion takes all buckets, and starts only on exactly MinIO's folders.
    let is_whole = flags.bucket.is_empty() && volume.sets().iter().map(|set| set.width).sum::<usize>() == paths.len();
    // Before the survey, which may take long.
    let store = if VolumeImport::needs_store(options) {
        let operator = flags.store.connect()?;
        let root_key = if flags.users { flags.store.root_key(&operator).await? } else { None };
        Some((operator, flags.store.folders()?.node, root_key))
    } else {
        None
    };
    let (printer, observer) = ImportPrinter::begin(flags.json, options.dry_run);
    let import = VolumeImport {
        source: VolumeSource { volume, root_user: flags.minio_root, root_password },
        buckets: flags.bucket.into_iter().collect(),
        account: flags.account,
        with_users: flags.users,
        options,
        observer,
        remarks: AcceptedGaps::new(Vec::new(), |remark| errln!("{remark}")),
    };
    let outcome = match (import.survey().await, &store) {
        (Ok(survey), Some((operator, node, root_key))) => {
            import.run(operator, *node, root_key.as_deref(), &survey, async { _ = runtime::process::stop_requested().await }).await
        }
        (Ok(survey), None) => {
            // Only a remark, because an import into a store on other disks needs no room on these.
            if is_whole && let Some(line) = forecast_space(&paths, &survey) {
                errln!("{line}");
            }
            Ok(())
        }
        (Err(error), _) => Err(error),
    };
    let mut printer = printer.lock().expect("printing does not panic");
    let reports = printer.end(outcome)?;
    if !options.dry_run && !options.finish && reports.iter().any(|report| !report.finished) {
        errln!("Run this command with --finish before clients use the buckets. That sets their remaining settings, such as policies.");
    }
    if !import.with_users {
        errln!("This covers only buckets. For MinIO's users and their policies, add --users.");
    }
    // Some findings concern no bucket, so the reports lack them.
    match printer.findings {
        0 => Ok(()),
        findings => Err(format!("{} left out or failed: the output lists each", count(findings, "item")).into()),
    }
}

async fn import_export(flags: Flags) -> Result<(), Failure> {
    let options = flags.options;
    if options.delete {
        return Err("the import of an export deletes nothing, because an export may be old or partial: leave out --delete".into());
    }
    if options.finish || options.same_source || options.ignore_etags || !flags.accept.is_empty() {
        return Err("--finish, --same-source, --ignore-etags and --accept are for an S3 store: an export needs none of them".into());
    }
    let folder = FolderReader::open(flags.url.as_ref()).map_err(|error| {
        format!("cannot import {}: {error}. Name the folder of an export, or a URL such as https://minio.example:9000", flags.url)
    })?;
    let operator = flags.store.connect()?;
    let node = flags.store.folders()?.node;
    let (printer, observer) = ImportPrinter::begin(flags.json, options.dry_run);
    let mut import = FolderImport::new(folder, node, options, observer);
    import.buckets.extend(flags.bucket);
    import.account = flags.account;
    import.replace_older = flags.replace_older;
    let remarks = AcceptedGaps::new(Vec::new(), |remark| errln!("{remark}"));
    let outcome = import.run(&operator, &remarks, async { _ = runtime::process::stop_requested().await }).await;
    let reports = printer.lock().expect("printing does not panic").end(outcome)?;
    verdict(&reports)
}

async fn import_store(Flags { url, source, bucket, account, options, count_later, accept, json, store, .. }: Flags) -> Result<(), Failure> {
    if !(accept.is_empty() || options.verify || options.finish) {
        return Err("--accept concerns the comparison: add --verify or --finish".into());
    }
    let location = Location::parse(&url)?;
    if !location.prefix.is_empty() {
        return Err("an import takes whole buckets: end the URL with the host or with a bucket".into());
    }
    let source = remote::Client::new(&source.endpoint(&location.origin)?)?;
    let (operator, node) = (store.connect()?, store.folders()?.node);
    let (printer, observer) = ImportPrinter::begin(json, options.dry_run);
    let buckets = bucket.into_iter().chain(location.bucket).collect();
    let import = Import { source, origin: location.origin, buckets, node, account, options, observer };
    let accepted = AcceptedGaps::new(accept, |remark| errln!("{remark}")).counting_later(count_later);
    let outcome = import.run(&operator, &accepted, async { _ = runtime::process::stop_requested().await }).await;
    let reports = printer.lock().expect("printing does not panic").end(outcome)?;
    if !options.delete && reports.iter().any(|report| report.gone_from_source > 0 && !report.finished) {
        errln!("Versions that are gone from the source stay here. --delete removes them.");
    }
    if !options.dry_run && !options.finish && reports.iter().any(|report| !report.finished && report.failed == 0) {
        errln!("When the source's writers have stopped, run this command with --finish. That also brings lifecycle rules and policies.");
    }
    let is_whole = reports.iter().all(|report| report.finished && report.left_out + report.failed == 0);
    if options.finish && is_whole && !reports.is_empty() {
        errln!("Check your applications before you erase the source.");
    }
    verdict(&reports)
}

fn verdict(reports: &[BucketReport]) -> Result<(), Failure> {
    match reports.iter().fold((0, 0), |(left_out, failed), report| (left_out + report.left_out, failed + report.failed)) {
        (0, 0) => Ok(()),
        (left_out, failed) => Err(format!("{} left out, {failed} failed: the output lists each", count(left_out, "item")).into()),
    }
}

impl ImportPrinter {
    fn begin(json: bool, dry_run: bool) -> (Arc<Mutex<ImportPrinter>>, Observer) {
        if json {
            out!("{{\"dry_run\":{dry_run},\"findings\":[");
        }
        let printer =
            Arc::new(Mutex::new(ImportPrinter { json, dry_run, findings: 0, progress: BucketReport::default(), reports: Vec::new() }));
        let printing = printer.clone();
        (printer, Arc::new(move |event: ImportEvent<'_>| printing.lock().expect("printing does not panic").print(event)))
    }

    fn end(&mut self, outcome: Result<(), node_operator::operator::Error>) -> Result<Vec<BucketReport>, Failure> {
        if self.json {
            let error = outcome.as_ref().err().map(ToString::to_string);
            outln!("\n],\"buckets\":{},\"error\":{}}}", output::json(&self.reports), output::json(&error));
        }
        outcome?;
        Ok(std::mem::take(&mut self.reports))
    }

    fn print(&mut self, event: ImportEvent<'_>) {
        self.findings += u64::from(matches!(event, ImportEvent::Finding(_)));
        match event {
            ImportEvent::Finding(finding) if self.json => out!("{}\n{}", if self.findings > 1 { "," } else { "" }, output::json(&finding)),
            ImportEvent::Finding(finding) => outln!("{finding}"),
            ImportEvent::Progress(report) => {
                let counts = BucketReport { elapsed_ms: 0, ..report.clone() };
                if counts != self.progress {
                    errln!("{} ...", self.line(report));
                    self.progress = counts;
                }
            }
            ImportEvent::Done(report) => {
                if !self.json {
                    outln!("{}{}", self.line(report), if report.finished { "; its import is finished" } else { "" });
                }
                self.reports.push(report.clone());
            }
        }
    }

    fn line(&self, report: &BucketReport) -> String {
        let (bucket, versions, bytes) = (report.bucket.escape_debug(), count(report.copied, "version"), size(report.copied_bytes));
        let rate = size((report.copied_bytes / report.elapsed_ms.max(1)).saturating_mul(1000));
        let mut line = match (report.copied + report.copied_bytes, self.dry_run) {
            (0, _) => format!("{bucket}: nothing {}", if self.dry_run { "to copy" } else { "copied" }),
            (_, true) => format!("{bucket}: would copy {versions} ({bytes})"),
            (_, false) => format!("{bucket}: copied {versions} ({bytes}, {rate}/s)"),
        };
        let others = [
            (report.present, "already here"),
            (report.gone_from_source, "gone from the source"),
            (report.deleted, if self.dry_run { "to delete" } else { "deleted" }),
            (report.compared, "compared"),
            (report.updated, "updated"),
            (report.left_out, "left out"),
            (report.failed, "failed"),
        ];
        line.extend(others.iter().filter(|(number, _)| *number > 0).map(|(number, what)| format!(", {number} {what}")));
        line
    }
}
