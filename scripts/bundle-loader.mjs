// Starts a bundled program with the compiled code of an earlier run (decision 26). `bundle.mjs` copies this file to `NAME.js`, beside
// the bundle `NAME.cjs`.
//
// Node's own compile cache holds only the top-level code of a module, because Node fills it before the module runs. This loader fills its
// cache later, so the cache also holds every function that the program calls during its start.

const { readFileSync, mkdirSync, renameSync, rmSync, writeFileSync } = process.getBuiltinModule('node:fs')
const { createRequire } = process.getBuiltinModule('node:module')
const { basename, dirname, join } = process.getBuiltinModule('node:path')
const { Script } = process.getBuiltinModule('node:vm')
const { crc32 } = process.getBuiltinModule('node:zlib')

/** A program has finished its start after this time. */
const saveAfterMs = 3000
const checksumBytes = 4

const require = createRequire(import.meta.url)
const filename = import.meta.filename.replace(/js$/, 'cjs')
const cacheFile = join(import.meta.dirname, 'compiled', `${basename(filename)}-${process.version}-${process.arch}`)

// Node applies source maps only to files that it loads itself.
const program = process.sourceMapsEnabled ? require(filename) : compile()
program(require, import.meta, url => import(url))

function compile() {
  const source = readFileSync(filename)
  const sourceChecksum = crc32(source)
  const script = new Script(source.toString('latin1'), { filename, cachedData: readCache(sourceChecksum) })
  if (script.cachedDataRejected !== false) setTimeout(saveCache, saveAfterMs, script, sourceChecksum).unref()
  return script.runInThisContext()
}

/** V8 trusts the content of a cache. The checksum detects a damaged file, and a file that belongs to another bundle. */
function readCache(sourceChecksum) {
  try {
    const stored = readFileSync(cacheFile)
    const code = stored.subarray(0, -checksumBytes)
    return stored.readUInt32BE(code.length) === crc32(code, sourceChecksum) ? code : undefined
  } catch {
    // The program also runs without a cache.
    return undefined
  }
}

function saveCache(script, sourceChecksum) {
  const temporary = `${cacheFile}.${process.pid}`
  try {
    mkdirSync(dirname(cacheFile), { recursive: true, mode: 0o755 })
    const code = script.createCachedData()
    const checksum = Buffer.alloc(checksumBytes)
    checksum.writeUInt32BE(crc32(code, sourceChecksum))
    try {
      writeFileSync(temporary, code, { mode: 0o644 })
      writeFileSync(temporary, checksum, { flag: 'a' })
      renameSync(temporary, cacheFile)
    } finally {
      rmSync(temporary, { force: true })
    }
  } catch {
    // A read-only installation has no cache. The next start is only slower.
  }
}
