// Ends the process if Node.js is older than `engines` in package.json allows. An old Node.js must be able to run this file.
{
  const [major, minor] = process.versions.node.split(".").map(Number);
  if (major < 26 || (major === 26 && minor < 14)) {
    process.stderr.write(`failed to run quorate: this is Node.js ${process.versions.node}; install 26.14 or later\n`);
    process.exit(1);
  }
}
