// Packs packages into files that npm can install alone. Writes the files to the folder in which npm was started.
//
//   npm run pack [client] [simulator-runtime] [topics] [check] [scheduler] [signer] [node] [node-program] [cli] [server]
//
// `node-program` is `node` with the driver for programs. `server` is an archive with its own Node instead. It is packed only if it is named.

import { packInstarPackage } from '../packages/cli/dist/project/pack-package.js'
import { packServer } from './pack-server.mjs'

const packages = [
  'client',
  'simulator-runtime',
  'topics',
  'check',
  'scheduler',
  'signer',
  'node',
  'node-program',
  'cli'
]
const known = [...packages, 'server']
const destination = process.env.INIT_CWD ?? process.cwd()
const asked = process.argv.slice(2)
const unknown = asked.filter(name => !known.includes(name))
if (unknown.length > 0) {
  console.error(`unknown package: ${unknown.join(', ')}; choose from ${known.join(', ')}`)
  process.exit(2)
}

try {
  for (const name of asked.length === 0 ? packages : asked) {
    const [main, plugin] = name === 'node-program' ? ['node', 'program'] : [name]
    console.log(
      name === 'server' ? packServer(destination) : await packInstarPackage(`@instar/${main}`, destination, plugin)
    )
  }
} catch (error) {
  console.error(error.message)
  process.exitCode = 1
}
