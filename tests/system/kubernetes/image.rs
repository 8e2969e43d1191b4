//! The OCI image, unpacked.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use breaker_tests::harness::{Ended, binaries};
use breaker_tests::tidy::root;
use serde_json::Value;

use crate::process::{items, text};

pub(crate) struct Image {
    /// Its name and tag.
    pub(crate) reference: String,
    pub(crate) files: PathBuf,
    /// Its entry point and environment.
    pub(crate) config: Value,
}

impl Image {
    pub(crate) fn unpack(directory: &Path) -> Self {
        let archive = env::var_os("BREAKERD_IMAGE").map_or_else(|| build(directory), PathBuf::from);
        let (layout, files) = (directory.join("layout"), directory.join("image"));
        extract(&archive, &layout);
        let blob = |descriptor: &Value| layout.join("blobs").join(text(&descriptor["digest"]).replace(':', "/"));
        let read = |path: PathBuf| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap();
        let entry = read(layout.join("index.json"))["manifests"][0].take();
        let manifest = read(blob(&entry));
        items(&manifest["layers"]).for_each(|layer| extract(&blob(layer), &files));
        let config = read(blob(&manifest["config"]))["config"].take();
        for written in ["run/breakerd", "var/lib/breakerd"] {
            let owner = fs::metadata(files.join(written)).unwrap();
            assert_eq!(config["User"], format!("{}:{}", owner.uid(), owner.gid()), "{written}");
        }
        Self { reference: text(&entry["annotations"]["org.opencontainers.image.ref.name"]).to_owned(), files, config }
    }
}

fn build(directory: &Path) -> PathBuf {
    let archive = directory.join("image.tar");
    let programs = binaries().breakerd.parent().unwrap();
    Ended::of(Command::new(root().join("agent/packaging/build-image")).arg(programs).arg(&archive)).well();
    archive
}

fn extract(archive: &Path, directory: &Path) {
    fs::create_dir_all(directory).unwrap();
    Ended::of(Command::new("tar").args(["--numeric-owner", "-xf"]).arg(archive).arg("-C").arg(directory)).well();
}
