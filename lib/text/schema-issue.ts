// Words a schema's objection to a request.

interface SchemaIssue {
  readonly path: readonly PropertyKey[];
  readonly message: string;
}

/** `subject` stands for the whole value, if the issue is not about one field. */
export const describeIssue = ({ path, message }: SchemaIssue, subject: string): string =>
  `invalid ${path.join(".") || subject}: ${message.replace(/^Invalid \w+: /, "")}`;
