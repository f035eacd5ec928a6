//! Typed uses of the public items of `refrain::proof`.

use std::{fmt::Debug, ops::Range};

use ed25519_dalek::VerifyingKey;
use refrain::proof::{
    self, Checkpoint, CheckpointInvalid, JournalSigner, KnownKey, NoteInvalid, VerifierKey,
    VerifierKeys,
    growing::{Growing, Tile},
    merkle::{self, Hash, Peaks},
    path::{self, Resource},
    tiles,
    tree::{self, Part},
};

fn checkpoint_traits(value: Checkpoint) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn checkpoint_fields(value: Checkpoint) {
    let Checkpoint { origin, size, root } = value;
    let _: String = origin;
    let _: u64 = size;
    let _: Hash = root;
}

fn checkpoint_invalid_traits(
    value: CheckpointInvalid,
) -> impl Debug + Clone + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn checkpoint_invalid_variants(value: CheckpointInvalid) {
    match value {
        CheckpointInvalid::Note(inner) => drop::<NoteInvalid>(inner),
        CheckpointInvalid::Text(inner) => drop::<&'static str>(inner),
        CheckpointInvalid::OtherOrigin { found, wanted } => {
            drop::<(String, String)>((found, wanted))
        }
        CheckpointInvalid::Retired { size, retired_at } => drop::<(u64, u64)>((size, retired_at)),
    }
}

fn checkpoint_text(checkpoint: &Checkpoint) -> String {
    checkpoint.text()
}

fn checkpoint_sign(checkpoint: &Checkpoint, signer: &JournalSigner) -> Result<String, NoteInvalid> {
    checkpoint.sign(signer)
}

fn checkpoint_verify(
    signed: &str,
    keys: &VerifierKeys,
) -> Result<(Checkpoint, VerifierKey), CheckpointInvalid> {
    Checkpoint::verify(signed, keys)
}

fn growing_traits(value: Growing) -> impl Debug + Default + Send + Sync {
    value
}

fn growing_push(growing: &mut Growing, leaf: Hash) -> Vec<Tile> {
    growing.push(leaf)
}

fn growing_edge(growing: &Growing) -> impl Iterator<Item = Tile> {
    growing.edge()
}

fn growing_root(growing: &Growing) -> Hash {
    growing.root()
}

fn known_key_traits(value: KnownKey) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn known_key_fields(value: KnownKey) {
    let KnownKey { key, retired_at } = value;
    let _: VerifierKey = key;
    let _: Option<u64> = retired_at;
}

fn known_key_lines(key: &str, node_id: &str, added_at: u64, retired_at: u64) -> String {
    KnownKey::lines(key, node_id, added_at, retired_at)
}

fn verifier_keys_traits(
    value: VerifierKeys,
) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync {
    value
}

fn verifier_keys_new<K: Into<KnownKey>>(keys: impl IntoIterator<Item = K>) -> VerifierKeys {
    VerifierKeys::new(keys)
}

fn verifier_keys_read(text: &str) -> Result<VerifierKeys, (usize, NoteInvalid)> {
    VerifierKeys::read(text)
}

fn verifier_keys_is_empty(verifier_keys: &VerifierKeys) -> bool {
    verifier_keys.is_empty()
}

fn verifier_keys_iter(verifier_keys: &VerifierKeys) -> impl Iterator<Item = &VerifierKey> {
    verifier_keys.iter()
}

fn verifier_keys_known(verifier_keys: &VerifierKeys) -> impl Iterator<Item = &KnownKey> {
    verifier_keys.known()
}

fn merkle_empty_root() -> Hash {
    merkle::empty_root()
}

fn merkle_leaf_hash(leaf: &[u8]) -> Hash {
    merkle::leaf_hash(leaf)
}

fn merkle_node_hash(left: &Hash, right: &Hash) -> Hash {
    merkle::node_hash(left, right)
}

fn merkle_perfect_root(hashes: &[Hash]) -> Hash {
    merkle::perfect_root(hashes)
}

fn peaks_traits(value: Peaks) -> impl Debug + Clone + Default + Send + Sync {
    value
}

fn peaks_new(hashes: Vec<Hash>) -> Peaks {
    Peaks::new(hashes)
}

fn peaks_hashes(peaks: &Peaks) -> &[Hash] {
    peaks.hashes()
}

fn peaks_push(peaks: &mut Peaks, size: u64, leaf: Hash) {
    peaks.push(size, leaf)
}

fn peaks_extend(peaks: &mut Peaks, hashes: &[Hash]) {
    peaks.extend(hashes)
}

fn peaks_root(peaks: &Peaks) -> Hash {
    peaks.root()
}

fn proof_origin(cluster_id: [u8; 16]) -> String {
    proof::origin(cluster_id)
}

fn note_invalid_traits(
    value: NoteInvalid,
) -> impl Debug + Clone + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn note_invalid_variants(value: NoteInvalid) {
    match value {
        NoteInvalid::Malformed => {}
        NoteInvalid::SignedByNobodyKnown => {}
        NoteInvalid::WrongSignature { key } => drop::<String>(key),
        NoteInvalid::KeyMalformed => {}
        NoteInvalid::RemarkMalformed => {}
    }
}

fn journal_signer_traits(value: JournalSigner) -> impl Clone + Debug + Send + Sync {
    value
}

fn journal_signer_new(origin: &str, secret: &[u8; 32]) -> JournalSigner {
    JournalSigner::new(origin, secret)
}

fn journal_signer_verifier_key(journal_signer: &JournalSigner) -> VerifierKey {
    journal_signer.verifier_key()
}

fn journal_signer_public(journal_signer: &JournalSigner) -> [u8; 32] {
    journal_signer.public()
}

fn verifier_key_traits(
    value: VerifierKey,
) -> impl Debug + Clone + PartialEq + Eq + std::fmt::Display + std::str::FromStr + Send + Sync {
    value
}

fn verifier_key_new(origin: &str, key: &VerifyingKey) -> VerifierKey {
    VerifierKey::new(origin, key)
}

fn verifier_key_of(origin: &str, public: &[u8; 32]) -> Option<VerifierKey> {
    VerifierKey::of(origin, public)
}

fn verifier_key_origin(verifier_key: &VerifierKey) -> &str {
    verifier_key.origin()
}

fn path_index(number: u64) -> String {
    path::index(number)
}

fn resource_traits(
    value: Resource,
) -> impl Debug + Clone + Copy + PartialEq + Eq + std::hash::Hash + PartialOrd + Ord + Send + Sync {
    value
}

fn resource_fields(value: Resource) {
    let Resource {
        level,
        number,
        width,
    } = value;
    let _: Option<u8> = level;
    let _: u64 = number;
    let _: u16 = width;
}

fn resource_is_full(resource: &Resource) -> bool {
    resource.is_full()
}

fn resource_path(resource: &Resource) -> String {
    resource.path()
}

fn resource_parse(path: &str) -> Option<Resource> {
    Resource::parse(path)
}

fn tiles_hashes(bytes: &[u8], width: u16) -> Option<Vec<Hash>> {
    tiles::hashes(bytes, width)
}

fn tiles_entries(bytes: &[u8], width: u16) -> Option<Vec<&[u8]>> {
    tiles::entries(bytes, width)
}

fn tiles_bundle<'a>(entries: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    tiles::bundle(entries)
}

fn part_traits(value: Part) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync {
    value
}

fn part_fields(value: Part) {
    let Part {
        level,
        first,
        count,
    } = value;
    let _: u8 = level;
    let _: u64 = first;
    let _: u64 = count;
}

fn part_tile(part: &Part, size: u64) -> Resource {
    part.tile(size)
}

fn part_within(part: &Part) -> Range<usize> {
    part.within()
}

fn tree_parts(range: &Range<u64>) -> Vec<Part> {
    tree::parts(range)
}

fn tree_range_root<'a>(hashes: impl IntoIterator<Item = &'a [Hash]>) -> Hash {
    tree::range_root(hashes)
}

fn tree_inclusion(leaf: u64, size: u64) -> Vec<Range<u64>> {
    tree::inclusion(leaf, size)
}

fn tree_consistency(older: u64, newer: u64) -> Vec<Range<u64>> {
    tree::consistency(older, newer)
}

fn tree_includes(leaf: &[u8], index: u64, size: u64, proof: &[Hash], root: &Hash) -> bool {
    tree::includes(leaf, index, size, proof, root)
}

fn tree_extends(older: (u64, &Hash), newer: (u64, &Hash), proof: &[Hash]) -> bool {
    tree::extends(older, newer, proof)
}

const LIMITS: (u64, u8, usize) = (path::WIDTH, path::LEVELS, tiles::MAX_ENTRY);

fn aliases(tile: Tile) -> (Resource, Vec<[u8; 32]>) {
    tile
}
