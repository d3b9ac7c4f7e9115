const opens = 'opens a file or folder of this peer; the fuzzer tests the decoder of its content'
const ownLog = "LevelDB's own log and manifest, in this peer's state: level-log.test.ts truncates and changes them"
const noBytes = 'evaluates known values; reads no bytes'
const verified = 'compares documents that are already verified'

/** Functions that are named like decoders but are not fuzzed, each with the reason for the exemption. */
export const driven: Readonly<Record<string, string>> = {
  'signer:readKeyFile': 'parseKeyFile, after a check of the file mode',
  'signer:openLedger': opens,
  'signer:openAdmissionLedger': opens,
  'signer:readLineFile': opens,
  'signer:readPassphraseFile': 'the first line of a file that its owner wrote',
  'signer:openSealedKey': 'decrypts; whatever the bytes are, the cipher authenticates them',
  'rpc:readByPackets': 'adds the decoder of packets, which is tested, to a connection',
  'signer:parseExpires': 'part of parseEnvelope',
  'signer:judgeAgain': verified,
  'network:readAuditFile': 'readLine over a file',
  'node:openLog': 'writes only',
  'network:readRange': 'returns bytes of a file without interpreting them',
  'network:readIfThere': 'returns bytes of a file without interpreting them',
  'network:readChunkAt': 'compares bytes with their digest',
  'host:readStateVersion': opens,
  'network:readCertificates': 'a list that this peer wrote into its own store',
  'host:readProc': 'returns a text of the kernel unchanged',
  'network:readOrMakeIdentity': 'the key that this peer made; the tests of the data directory damage it',
  'node:readGenesisSeed': 'what `instar network create` left here; its tests damage it',
  'network:openDataDirectory': opens,
  'network:openOnlineSigner': opens,
  'node:openStoppedPeer': opens,
  'node:readRepository': 'tuf-js parses files of bounded size; the peer then reads them as trust documents',
  'rpc:replacePacketDecoder': 'installs createPacketDecoder, and reads no bytes itself',
  'node:openMirror': 'selects a fetcher by the form of an address; it fetches repository documents',
  'node:readOfflineFile': 'parseOfflineHeader over a file; its own tests truncate and change that file everywhere',
  'node:readControlAccess': 'the secret that this peer wrote, in a file that only its user can read',
  'node:parseListenAddress': 'what the operator typed; options.test.ts has the mistakes',
  'simulator-runtime:openDirectory': opens,
  'simulator-runtime:openDatabase': opens,
  'simulator-runtime:readMeta': "the host's own record, in its own database",
  'simulator-runtime:readStateMeta': opens,
  'simulator-runtime:readForRollback': 'entries that the class has just written; patch.test.ts has unreadable ones',
  'core:judgeHealth': noBytes,
  'core:judgeSimulations': noBytes,
  'disk:parseBatch': ownLog,
  'disk:readLogRecords': ownLog,
  'disk:readManifest': 'CURRENT, then parseManifest',
  'disk:openVerified': opens,
  'disk:readUnwritten': ownLog,
  'simulator-runtime:openSession': 'parseSessionName and decodeValue, after a call'
}
