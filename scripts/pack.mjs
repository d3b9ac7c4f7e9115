// Packs packages into files that npm can install alone. Writes the files to the folder in which npm was started.
//
//   npm run pack [client] [simulator-runtime] [check] [scheduler] [cli]

import { packPackage } from '../packages/cli/dist/project/pack-package.js'

const known = ['client', 'simulator-runtime', 'check', 'scheduler', 'cli']
const asked = process.argv.slice(2)
const unknown = asked.filter(name => !known.includes(name))
if (unknown.length > 0) {
  console.error(`unknown package: ${unknown.join(', ')}; choose from ${known.join(', ')}`)
  process.exit(2)
}

try {
  for (const name of asked.length === 0 ? known : asked)
    console.log(await packPackage(`@instar/${name}`, process.env.INIT_CWD ?? process.cwd()))
} catch (error) {
  console.error(error.message)
  process.exitCode = 1
}
