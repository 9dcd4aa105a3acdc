package rabbitmq

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"os"
)

// bodyFile is a body in a temporary file. The file has no name, so a crash leaves nothing behind. It is encrypted with a
// key that exists only in memory, so its blocks on the disk reveal nothing either.
type bodyFile struct {
	file  *os.File
	block cipher.Block
}

// newBodyFile writes body to a file. After a success, body is overwritten.
func newBodyFile(body []byte) (*bodyFile, error) {
	file, err := os.CreateTemp("", "ackafter-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil { // as on Windows
		return nil, errors.Join(err, file.Close(), os.Remove(file.Name()))
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key)          // it never fails
	block, _ := aes.NewCipher(key) // the size is valid
	f := &bodyFile{file: file, block: block}
	f.crypt(body)
	if _, err := file.Write(body); err != nil {
		f.crypt(body)
		return nil, errors.Join(err, file.Close())
	}
	return f, nil
}

// crypt encrypts or decrypts body in place. Each key serves only one body, so the IV can be zero.
func (f *bodyFile) crypt(body []byte) {
	cipher.NewCTR(f.block, make([]byte, aes.BlockSize)).XORKeyStream(body, body)
}

// read returns the body, which has the given size.
func (f *bodyFile) read(size int) ([]byte, error) {
	body := make([]byte, size)
	if _, err := f.file.ReadAt(body, 0); err != nil {
		return nil, err
	}
	f.crypt(body)
	return body, nil
}

// discard deletes the file. It may be called again, and does nothing if f is nil.
func (f *bodyFile) discard() {
	if f != nil {
		_ = f.file.Close() // it has been read, or is no longer needed
	}
}
