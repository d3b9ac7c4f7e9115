// Recognises the hashes that bundlers put into file names. Each bundler hashes other bytes, so a peer can judge only the form of a name.
// A short hash can read like words by chance. The rules differ by what a mistake costs: a missing script breaks an open page, while a
// missing image does not, and a document that stays public can be a leak.

/** Matches the hexadecimal hashes of webpack and Parcel, as in `main.3f2a1b9c.chunk.js`. */
const hexadecimalHash = /(?:^|[-.])(?=\d*[a-f])(?=[a-f]*\d)[\da-f]{8,}(?:\.[a-z\d]+)+$/
/** Matches the eight characters of Vite, Rollup and esbuild, as in `chart-BxK3_a9Z.js`. */
const shortHash = /(?:^|[-.])([\w-]{8})(?:\.[a-z\d]+)+$/
const uuid = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/
const codeFile = /\.(?:[cm]?js|css|wasm)$/
/** Matches words, versions and dates, as in `my-panel`. Fewer than 1 in 100 hashes match too. */
const plainWords = /^(?:[-_]|[A-Z]?[a-z]{3,}(?![a-z])|\b(?:[a-z]{1,2}|v\d+)\b|20\d\d\d*$|(?<=[a-z]{3})\d+$)+$/
/** Matches any mix of words and numbers, as in `Q3_final` or `DSC01234`. About 1 in 8 hashes match too. */
const wordsAndNumbers = /^(?:[-_]|[A-Z]?[a-z]{2,}|[A-Z]{3,}|\b[A-Za-z]\b|[A-Z]{2}\d\d|[A-Za-z]?\d)+$/
/** No bundler writes a longer name. The limit bounds the work of the patterns. */
const nameLengthMax = 255

/** Whether the name of a file carries a hash of its content. A page or a source map never does: the map has the hash of its script. */
export function hasHashInName(path: string): boolean {
  const name = path.slice(path.lastIndexOf('/') + 1)
  if (name.length > nameLengthMax || /\.(?:html?|map)$/i.test(name) || uuid.test(name)) return false
  if (hexadecimalHash.test(name)) return true
  const [, hash] = shortHash.exec(name) ?? []
  return hash !== undefined && !(codeFile.test(name) ? plainWords : wordsAndNumbers).test(hash)
}
