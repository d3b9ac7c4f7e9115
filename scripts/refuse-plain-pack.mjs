// npm runs this script before it packs or publishes a package of the workspace.

console.error(
  'Run "npm run pack" in the root of the clone instead. A file from "npm pack" would fetch the other Instar packages from the registry, where these names are not ours.'
)
process.exitCode = 1
