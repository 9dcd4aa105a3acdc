name: Bug report
description: The library behaves differently from its documentation.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Remove credentials and real message bodies from everything that you paste. Report a vulnerability privately, as SECURITY.md describes.
  - type: dropdown
    id: effect
    attributes:
      label: Was an effect lost or duplicated?
      options: ["No", "Lost", "Duplicated", "I do not know"]
    validations:
      required: true
  - type: textarea
    id: behavior
    attributes:
      label: What happened, and what did you expect?
      description: Mention any crash, deployment, failover or restore at that time.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: A small program or test is best. Otherwise, show your configuration and your handler.
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The library and its add-on modules, Go, PostgreSQL, the broker, and PgBouncer or Citus if you use them.
    validations:
      required: true
  - type: textarea
    id: output
    attributes:
      label: Logs and status
      description: The relevant log lines, and the output of `ackafter status` and `ackafter check`.
      render: text
